# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: baton
    app.kubernetes.io/name: baton
    app.kubernetes.io/version: "0.2.0"
  name: baton
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: baton
      app.kubernetes.io/name: baton
  unhealthyPodEvictionPolicy: AlwaysAllow
