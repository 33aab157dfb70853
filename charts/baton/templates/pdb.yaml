{{- /* Keeps node drains from evicting all operator replicas at once. */ -}}
{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicaCount) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "baton.fullname" . }}
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "baton.selectorLabels" . | nindent 6 }}
{{- end }}
{{- /* Keeps node drains from evicting two servers of one MySQL cluster at once. */ -}}
{{- range .Values.podDisruptionBudget.clusters }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name | quote }}
  namespace: {{ .namespace | default $.Release.Namespace | quote }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- toYaml .matchLabels | nindent 6 }}
{{- end }}
