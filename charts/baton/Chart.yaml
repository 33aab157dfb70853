# The chart and the operator are released together, with the same version.
apiVersion: v2
name: baton
description: Kubernetes operator that keeps MySQL replication clusters available
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.30.0-0"
keywords: [mysql, failover, high-availability, operator]
