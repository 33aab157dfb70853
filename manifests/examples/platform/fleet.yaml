# Every cluster of a business line in the inventory, its name in DNS, and what the platform does before and after a change of its
# primary. Each business line has a fleet like this one, which names it when a change begins.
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
      # Refuses while somebody is at work on the cluster, and writes the job row. With PreFailover it could refuse failovers,
      # too, which then depend on this database, and on a node that starts the hook's pod in time.
      - name: may-it-change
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
          body: '{"text": "$(BATON_TIME) Retail, $(BATON_DOMAIN): $(BATON_OLD_PRIMARY) hands over to $(BATON_NEW_PRIMARY). $(BATON_REQUESTED_BY): $(BATON_REASON)"}'
      # The job row of a failover says that it runs as soon as this hook's pod does. No failover waits for that.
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
      # The job row gets its end, with every step, and backups another server.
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
      - name: it-is-over
        events: [PostFailover, PostUnsuccessfulFailover]
        http:
          url: http://platform-messages:8080/chat
          body: '{"text": "$(BATON_DOMAIN): $(BATON_PHASE). $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}'
