{{- /* The operator's roles: for all or the listed namespaces, for nodes, and for the Lease in its own namespace. */ -}}
{{- if .Values.rbac.create }}
{{- $root := . }}
{{- $name := include "baton.fullname" . }}
{{- if not .Values.namespaces }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
rules:
  {{- include "baton.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" . }}
    namespace: {{ .Release.Namespace | toYaml }}
---
{{- end }}
{{- range .Values.namespaces }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
rules:
  {{- include "baton.rules" $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" $root }}
    namespace: {{ $root.Release.Namespace | toYaml }}
---
{{- end }}
{{- if and .Values.rbac.nodes .Values.rbac.clusterWide }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "baton.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "baton.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-nodes
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" . }}
    namespace: {{ .Release.Namespace | toYaml }}
  {{- if include "baton.jobsEnabled" . }}
  {{- range (include "baton.jobNamespaces" . | fromJson).names }}
  - kind: ServiceAccount
    name: {{ $root.Values.jobs.serviceAccount.name }}
    namespace: {{ . | toYaml }}
  {{- end }}
  {{- end }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
rules:
  # RBAC cannot restrict create by resourceNames.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # list is required because the watch on the Lease starts with a list request.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "baton.leaseName" . | quote }}]
    verbs: [get, list, watch, update]
  {{- if .Values.shards }}
  # The Leases of the shards and of the replicas. The names of the latter contain those of the pods.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, update, patch, delete]
  {{- end }}
  # The ConfigMap that pauses all clusters. RBAC cannot restrict create by resourceNames.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "baton.leaseName" . | printf "%s-recoveries" | quote }}]
    verbs: [get, list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" . }}
    namespace: {{ .Release.Namespace | toYaml }}
{{- end }}
