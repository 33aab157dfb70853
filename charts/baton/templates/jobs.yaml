{{- /* The ServiceAccount and Role of failover Jobs, and the operator's permission to create Jobs. That permission is granted
per namespace, because a Job can run as any ServiceAccount of its namespace. */ -}}
{{- if include "baton.jobsEnabled" . }}
{{- $root := . }}
{{- $account := .Values.jobs.serviceAccount.name }}
{{- $name := printf "%s-job" (include "baton.fullname" .) }}
{{- range (include "baton.jobNamespaces" . | fromJson).names }}
{{- if $root.Values.jobs.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
---
{{- end }}
{{- if $root.Values.rbac.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
rules:
  {{- include "baton.jobRules" $root | nindent 2 }}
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
    name: {{ $account }}
    namespace: {{ . | toYaml }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-create
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
rules:
  # delete ends a hook whose retries would come after the call for a later epoch.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, create, delete]
  # Only for dry runs, which show whether a hook's pod would be admitted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create]
  {{- if include "baton.waitingJobs" $root }}
  # The certificate with which a waiting Job and the operator authenticate each other.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  {{- end }}
  # Reads the PodTemplates that hooks reference.
  - apiGroups: [""]
    resources: [podtemplates]
    verbs: [get]
  # Copies the end of a hook's output into the record's status.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Only Events show why a Job's pod cannot be created.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-create
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-create
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" $root }}
    namespace: {{ $root.Release.Namespace | toYaml }}
---
{{- end }}
{{- end }}
{{- end }}
