# A fleet of existing servers whose every failover has a pre-check, runs as a Job and ends with post-hooks.
# docs/runbook.md explains it, and runbook.sql has the tables of the platform database.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata: { name: runbook }
spec:
  interval: 10s
  prune: { after: 1h }
  source:
    sql:
      secretName: platform
      query: >-
        SELECT name, host, port, domain, business_line, automatic
        FROM clusters JOIN servers USING (name) JOIN domains USING (name)
  template:
    labels: { example.com/business-line: $(BATON_VAR_BUSINESS_LINE) }
    credentials: { secretName: topology }
    failover: { executor: Job, mode: $(BATON_VAR_AUTOMATIC) }
    routing:
      dns: { server: "192.0.2.53:53", zone: db.example, tsigSecretName: tsig }
      deleteWhenPruned: true
    hooks:
      - name: pre-check
        events: [PreFailover, PreSwitchover]
        failurePolicy: Abort
        # The platform database may be on the machine that died.
        whenUnreachable: Ignore
        timeout: 20s
        sql:
          secretName: platform
          statement: SELECT CONCAT('locked by ', locked_by) AS veto FROM clusters WHERE name = ?
          params: [BATON_CLUSTER_NAME]
      - name: monitoring
        events: [PostPrimaryFailover]
        retries: 3
        http:
          url: http://monitoring.example/primary
          body: '{"cluster": "$(BATON_CLUSTER_NAME)", "primary": "$(BATON_NEW_PRIMARY)"}'
      - name: job-row
        events: [PostFailover, PostUnsuccessfulFailover]
        sql:
          secretName: platform
          statement: REPLACE INTO jobs (id, name, phase, old_primary, new_primary, message, log) VALUES (?, ?, ?, ?, ?, ?, ?)
          params: [BATON_CHANGE_ID, BATON_CLUSTER_NAME, BATON_PHASE, BATON_OLD_PRIMARY, BATON_NEW_PRIMARY, BATON_MESSAGE, BATON_LOG]
      # chat.yaml has this hook for other chat services.
      - name: chat
        events: [PreFailover, PreSwitchover, PostFailover, PostUnsuccessfulFailover]
        retries: 3
        http:
          secretName: chat
          url: $(secret.url)
          body: '{"text": "$(BATON_VAR_BUSINESS_LINE) $(BATON_CLUSTER_NAME): $(BATON_EVENT) $(BATON_ANALYSIS) $(BATON_OLD_PRIMARY) -> $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}'
