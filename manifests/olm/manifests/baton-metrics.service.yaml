# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: v1
kind: Service
metadata:
  annotations:
    prometheus.io/path: /metrics
    prometheus.io/port: "9090"
    prometheus.io/scrape: "true"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: baton
    app.kubernetes.io/name: baton
    app.kubernetes.io/version: "0.2.0"
  name: baton-metrics
spec:
  clusterIP: None
  ports:
  - name: metrics
    port: 9090
    targetPort: metrics
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/instance: baton
    app.kubernetes.io/name: baton
