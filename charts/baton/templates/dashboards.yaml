{{- /* Dashboards for Grafana, whose sidecar finds ConfigMaps by a label. */ -}}
{{- $root := . }}
{{- with .Values.metrics.dashboards }}
{{- if .enabled }}
{{- $settings := . }}
{{- range $path, $_ := $root.Files.Glob "files/dashboards/*.json" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "baton.fullname" $root }}-dashboard-{{ base $path | trimSuffix ".json" | trimPrefix "baton-" }}
  namespace: {{ $settings.namespace | default $root.Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" $root | nindent 4 }}
    {{- toYaml $settings.labels | nindent 4 }}
  {{- with $settings.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ base $path }}: |
    {{- $root.Files.Get $path | nindent 4 }}
---
{{- end }}
{{- end }}
{{- end }}
