# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: baton
    app.kubernetes.io/name: baton
    app.kubernetes.io/version: "0.2.0"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  name: baton-view
rules:
- apiGroups:
  - mysql.baton.dev
  resources:
  - mysqlclusters
  - mysqlfailovers
  - mysqlfleets
  - mysqloperations
  - mysqlregistrations
  - mysqlswitchovers
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - mysql.baton.dev
  resources:
  - mysqlbackups
  - mysqlbackupschedules
  - mysqldatabases
  - mysqlusers
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - mysql.baton.dev
  resources:
  - mysqlclusters/scale
  verbs:
  - get
