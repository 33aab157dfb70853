# Manages every cluster of the business line Retail: its DNS name, its proxy, and the hooks that run before and after a change
# of primary. Create one such fleet for each business line, with its name in the query and in the two start messages.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata: { name: retail }
spec:
  source:
    sql:
      secretName: platform
      query: SELECT cluster AS name, ip AS host, port, domain, promotion FROM servers WHERE business_line = 'Retail'
  template:
    credentials: { secretName: baton }
    routing:
      dns: { server: "platform-dns.default:53", zone: db.example, ttl: 5s, tsigSecretName: platform-dns }
      proxies: [{ name: platform, haproxy: { address: "platform-haproxy.default:9999" } }]
    hooks:
      # Refuses a switchover while the cluster is in the platform's maintenance table, and otherwise starts the job row.
      # Add PreFailover to refuse failovers too. They then depend on this database, and on the hook's pod starting in time.
      - name: platform-check
        events: [PreSwitchover]
        failurePolicy: Abort
        timeout: 30s
        sql:
          secretName: platform
          statement: CALL change_begins(?, ?, ?, ?, ?, ?, ?, ?)
          params:
            - BATON_CLUSTER_NAME
            - BATON_ANALYSIS
            - BATON_REASON
            - BATON_OLD_PRIMARY
            - BATON_NEW_PRIMARY
            - BATON_REQUESTED_BY
            - BATON_SWITCHOVER
            - BATON_RECORD
      - name: switchover-begins
        events: [PreSwitchover]
        http:
          url: http://platform-messages:8080/chat
          body: '{"text": "$(BATON_TIME) Retail, $(BATON_DOMAIN): $(BATON_OLD_PRIMARY) is switching over to $(BATON_NEW_PRIMARY). $(BATON_REQUESTED_BY): $(BATON_REASON)"}'
      # Marks the job row of a failover as running. The failover does not wait for this hook.
      - name: job-row-begins
        events: [PreFailover]
        wait: false
        sql:
          secretName: platform
          statement: CALL failover_begins(?, ?, ?, ?, ?)
          params: [BATON_CLUSTER_NAME, BATON_ANALYSIS, BATON_REASON, BATON_OLD_PRIMARY, BATON_RECORD]
      - name: failover-begins
        events: [PreFailover]
        http:
          url: http://platform-messages:8080/chat
          body: '{"text": "$(BATON_TIME) Retail, $(BATON_DOMAIN): $(BATON_ANALYSIS), $(BATON_OLD_PRIMARY) is being replaced. $(BATON_REASON)"}'
      - name: monitoring
        events: [PostPrimaryFailover]
        http:
          url: http://platform-messages:8080/monitoring/$(BATON_CLUSTER_NAME)
          body: '{"primary": "$(BATON_NEW_PRIMARY)"}'
      # Stores the result and the steps in the job row, and moves backups off the new primary.
      - name: job-row
        events: [PostFailover, PostUnsuccessfulFailover]
        sql:
          secretName: platform
          statement: CALL change_ends(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
          params:
            - BATON_CLUSTER_NAME
            - BATON_ANALYSIS
            - BATON_REASON
            - BATON_OLD_PRIMARY
            - BATON_NEW_PRIMARY
            - BATON_REQUESTED_BY
            - BATON_SWITCHOVER
            - BATON_RECORD
            - BATON_PHASE
            - BATON_MESSAGE
            - BATON_LOG
      - name: announce-result
        events: [PostFailover, PostUnsuccessfulFailover]
        http:
          url: http://platform-messages:8080/chat
          body: '{"text": "$(BATON_DOMAIN): $(BATON_PHASE). $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}'
