{{- /* Ingress and egress rules for the operator's pods and for hook pods. */ -}}
{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "baton.fullname" $ }}
  namespace: {{ $.Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "baton.selectorLabels" $ | nindent 6 }}
  policyTypes: [Ingress{{ if .egress }}, Egress{{ end }}]
  ingress:
    # For kubelet probes, and for load balancers that check which server is the primary.
    - ports:
        - port: health
    - ports:
        - port: metrics
      from:
        {{- with .metricsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # The metrics name the clusters and servers of all namespaces.
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
        {{- end }}
    {{- if ne $.Values.api.authentication "None" }}
    - ports:
        - port: api
      {{- with .apiFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
  {{- with .egress }}
  egress:
    {{- toYaml . | nindent 4 }}
    {{- if $.Values.shards }}
    # The other replicas of the operator.
    - ports:
        - port: health
      to:
        - podSelector:
            matchLabels:
              {{- include "baton.selectorLabels" $ | nindent 14 }}
    {{- end }}
    {{- if and (include "baton.jobsEnabled" $) (include "baton.waitingJobs" $) }}
    # The waiting Jobs.
    - ports:
        - port: 33070
      to:
        - podSelector:
            matchExpressions:
              - key: mysql.baton.dev/waiting
                operator: Exists
          {{- include "baton.namespaceSelector" $ | nindent 10 }}
    {{- end }}
    {{- if include "baton.instancesEnabled" $ }}
    # The instance managers.
    - ports:
        - port: 33070
      to:
        - podSelector:
            matchExpressions:
              - key: mysql.baton.dev/instance
                operator: Exists
          {{- include "baton.namespaceSelector" $ | nindent 10 }}
    {{- end }}
    {{- if or (include "baton.backupsEnabled" $) (include "baton.proxyEnabled" $) }}
    # The archivers, the backup Jobs and the proxies.
    - ports:
        - port: 33070
      to:
        - podSelector:
            matchExpressions:
              - key: mysql.baton.dev/component
                operator: Exists
          {{- include "baton.namespaceSelector" $ | nindent 10 }}
    {{- end }}
  {{- end }}
{{- if include "baton.jobsEnabled" $ }}
{{- range (include "baton.jobNamespaces" $ | fromJson).names }}
{{- if include "baton.waitingJobs" $ }}
---
# Only the operator connects to waiting Jobs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "baton.fullname" $ }}-waiting-jobs
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchExpressions:
      - key: mysql.baton.dev/waiting
        operator: Exists
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 33070
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ $.Release.Namespace | toYaml }}
          podSelector:
            matchLabels:
              {{- include "baton.selectorLabels" $ | nindent 14 }}
{{- end }}
---
# Hook pods need no other ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "baton.fullname" $ }}-hooks
  namespace: {{ . | toYaml }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchExpressions:
      - key: mysql.baton.dev/hook
        operator: Exists
  policyTypes: [Ingress{{ if $.Values.networkPolicy.hooksEgress }}, Egress{{ end }}]
  {{- with $.Values.networkPolicy.hooksEgress }}
  egress:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
