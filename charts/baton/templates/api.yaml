{{- /* The Service of the authenticated HTTP API, and the operator's permission to review Kubernetes tokens. */ -}}
{{- with .Values.api }}
{{- if ne .authentication "None" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.fullname" $ }}-api
  namespace: {{ $.Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
  {{- with .service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .service.type }}
  {{- with .service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "baton.selectorLabels" $ | nindent 4 }}
  ports:
    - name: {{ ternary "https" "http" (ne .tls.secretName "") }}
      port: {{ .service.port }}
      targetPort: api
{{- end }}
{{- if and (eq .authentication "Token") $.Values.rbac.create }}
---
# Creates TokenReviews and SubjectAccessReviews, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "baton.fullname" $ }}-reviews
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.serviceAccountName" $ }}
    namespace: {{ $.Release.Namespace | toYaml }}
{{- end }}
{{- end }}
