{{- /* Roles for users, aggregated to the built-in view, edit and admin. The admission policies limit what an editor's specs may name. */ -}}
{{- if and .Values.rbac.create .Values.rbac.aggregate .Values.rbac.clusterWide }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "baton.fullname" . }}-view
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlfleets, mysqloperations, mysqlregistrations, mysqlswitchovers]
    verbs: [get, list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups, mysqlbackupschedules, mysqldatabases, mysqlusers]
    verbs: [get, list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/scale]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "baton.fullname" . }}-edit
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlfleets, mysqloperations, mysqlregistrations, mysqlswitchovers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups, mysqlbackupschedules]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/scale]
    verbs: [update, patch]
---
# A separate role, because a MysqlUser grants access to the data and a MysqlDatabase can drop it. The built-in roles edit
# and admin have that access anyway: they can read the cluster's Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "baton.fullname" . }}-data
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqldatabases, mysqlusers]
    verbs: [create, update, patch, delete, deletecollection]
{{- if or (include "baton.jobsEnabled" .) (include "baton.instancesEnabled" .) }}
---
# The built-in roles do not cover PodTemplates. A separate role, because a user who edits the PodTemplate of instances or of a
# hook can run any pod. The built-in roles edit and admin can do that anyway.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "baton.fullname" . }}-pod-templates
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [""]
    resources: [podtemplates]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- end }}
{{- end }}
