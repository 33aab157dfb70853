{{- /* The alerts of files/alerts.yaml, for the Prometheus Operator. */ -}}
{{- $settings := .Values.metrics.rules }}
{{- if $settings.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "baton.fullname" . }}
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    {{- with $settings.selectorLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- range (.Files.Get (empty $settings.essential | ternary "files/alerts.yaml" "files/alerts-essential.yaml") | fromYaml).groups }}
    {{- $rules := list }}
    {{- range .rules }}
    {{- if not (has .alert $settings.disabled) }}
    {{- $_ := set . "labels" (merge .labels $settings.labels) }}
    {{- $page := trimPrefix "docs/" .annotations.runbook_url }}
    {{- $_ := set .annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" $settings.runbooks) $page) }}
    {{- $rules = append $rules . }}
    {{- end }}
    {{- end }}
    - name: {{ .name }}
      rules:
        {{- toYaml $rules | nindent 8 }}
    {{- end }}
{{- end }}
