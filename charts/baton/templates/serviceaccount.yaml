{{- /* The operator's ServiceAccount. */ -}}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "baton.serviceAccountName" . }}
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
