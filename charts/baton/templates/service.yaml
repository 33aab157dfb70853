{{- /* The Service through which Prometheus discovers every operator replica. */ -}}
{{- if .Values.metrics.service.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.fullname" . }}-metrics
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
  {{- if .Values.metrics.service.annotated }}
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: {{ .Values.metrics.service.port | quote }}
    prometheus.io/path: /metrics
  {{- end }}
spec:
  clusterIP: None
  # Includes unready replicas, whose metrics are needed to diagnose them.
  publishNotReadyAddresses: true
  selector:
    {{- include "baton.selectorLabels" . | nindent 4 }}
  ports:
    - name: metrics
      port: {{ .Values.metrics.service.port }}
      targetPort: metrics
{{- end }}
