{{- /* Lets the Prometheus Operator scrape the operator's pods without a Service. */ -}}
{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "baton.fullname" . }}
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "baton.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
{{- /* Scrapes MySQL's metrics from the instances of every cluster that sets spec.instances.metrics. */ -}}
{{- if .Values.metrics.instancesMonitor }}
{{- if .Values.metrics.instancesMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "baton.fullname" . }}-instances
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    {{- with .Values.metrics.instancesMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  namespaceSelector:
    {{- if .Values.namespaces }}
    matchNames: {{- toYaml .Values.namespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchExpressions:
      - {key: mysql.baton.dev/instance, operator: Exists}
  podTargetLabels: [mysql.baton.dev/cluster]
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.metrics.instancesMonitor.interval }}
{{- end }}
{{- end }}
