spec:
  failover: {executor: Job}
  hooks:
  - name: pre-check
    events: [PreFailover]
    failurePolicy: Abort
    http: {url: "http://writers.baton-demo:8080/healthz", method: GET}
  - name: verify-rows
    events: [PostFailover]
    http: {url: "http://writers.baton-demo:8080/check", body: "$(BATON_NEW_PRIMARY)"}
