{{- /* The operator. Every replica probes the MySQL servers, and only the leader, which holds the Lease, changes them. */ -}}
{{- include "baton.check" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "baton.fullname" . }}
  namespace: {{ .Release.Namespace | toYaml }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      {{- include "baton.selectorLabels" . | nindent 6 }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      # Keeps a ready replica available to take over during a rollout.
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        {{- include "baton.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: baton
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "baton.serviceAccountName" . }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "baton.podSecurityContext" . | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "baton.selectorLabels" . | nindent 20 }}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    {{- include "baton.selectorLabels" . | nindent 20 }}
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $ours := dict "matchLabels" (include "baton.selectorLabels" $ | fromYaml) }}
        {{- list (ternary . (merge (dict "labelSelector" $ours) .) (hasKey . "labelSelector")) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations:
        {{- with .Values.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- /* Nothing fails over while every replica is on a dead node, and Kubernetes would wait five minutes. */}}
        {{- $given := list }}
        {{- range .Values.tolerations }}
        {{- $given = append $given (.key | default "") }}
        {{- end }}
        {{- range list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" }}
        {{- if not (or (has . $given) (has "" $given)) }}
        - key: {{ . }}
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
        {{- end }}
        {{- end }}
      containers:
        - name: baton
          image: {{ include "baton.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: BATON_NAMESPACES
              value: {{ join "," .Values.namespaces | quote }}
            {{- if not (and .Values.rbac.nodes .Values.rbac.clusterWide) }}
            - name: BATON_NODES
              value: "false"
            {{- end }}
            {{- with .Values.allowedRoutes }}
            {{- $entries := list }}
            {{- range $namespace, $routes := . }}
            {{- range $routes | default (list "") }}
            {{- $entries = append $entries (printf "%s=%s" $namespace .) }}
            {{- end }}
            {{- end }}
            - name: BATON_ALLOWED_ROUTES
              value: {{ join "," $entries | quote }}
            {{- end }}
            - name: BATON_LEASE_NAME
              value: {{ include "baton.leaseName" . | quote }}
            - name: BATON_LEASE_TIER
              value: {{ .Values.lease.tier | quote }}
            {{- with .Values.shards }}
            - name: BATON_SHARDS
              value: {{ . | quote }}
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- end }}
            - name: BATON_LOG_LEVEL
              value: {{ .Values.log.level | quote }}
            - name: BATON_LOG_FORMAT
              value: {{ .Values.log.format | quote }}
            - name: BATON_HEALTH_ADDRESS
              value: "[::]:8080"
            - name: BATON_METRICS_ADDRESS
              value: "[::]:9090"
            {{- with include "baton.apiEnv" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- if .Values.api.orchestratorSettingsSecretName }}
            - name: BATON_ORCHESTRATOR_SETTINGS
              value: /etc/baton/orchestrator-settings
            {{- end }}
            {{- with .Values.traces.endpoint }}
            - name: OTEL_EXPORTER_OTLP_ENDPOINT
              value: {{ . | quote }}
            {{- end }}
            {{- with .Values.traces.headersSecretName }}
            - name: OTEL_EXPORTER_OTLP_HEADERS
              valueFrom:
                secretKeyRef:
                  name: {{ . }}
                  key: headers
            {{- end }}
            {{- if include "baton.jobsEnabled" . }}
            - name: BATON_JOB_IMAGE
              value: {{ include "baton.image" . | quote }}
            - name: BATON_JOB_PULL_POLICY
              value: {{ .Values.image.pullPolicy | quote }}
            - name: BATON_JOB_PULL_SECRETS
              value: {{ include "baton.pullSecretNames" . | quote }}
            - name: BATON_JOB_SERVICE_ACCOUNT
              value: {{ .Values.jobs.serviceAccount.name | quote }}
            - name: BATON_JOB_CPU
              value: {{ .Values.jobs.resources.requests.cpu | quote }}
            - name: BATON_JOB_MEMORY
              value: {{ .Values.jobs.resources.requests.memory | quote }}
            - name: BATON_JOB_MEMORY_LIMIT
              value: {{ .Values.jobs.resources.limits.memory | quote }}
            {{- with include "baton.jobPodEnv" . | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- end }}
            {{- if include "baton.instancesEnabled" . }}
            - name: BATON_INSTANCE_IMAGE
              value: {{ include "baton.image" . | quote }}
            {{- end }}
            {{- if include "baton.backupsEnabled" . }}
            - name: BATON_BACKUP_IMAGE
              value: {{ include "baton.image" . | quote }}
            {{- end }}
            {{- if include "baton.proxyEnabled" . }}
            - name: BATON_PROXY_IMAGE
              value: {{ include "baton.image" . | quote }}
            {{- end }}
            {{- if or (include "baton.instancesEnabled" .) (include "baton.backupsEnabled" .) (include "baton.proxyEnabled" .) }}
            - name: BATON_INSTANCE_PULL_POLICY
              value: {{ .Values.image.pullPolicy | quote }}
            - name: BATON_INSTANCE_PULL_SECRETS
              value: {{ include "baton.pullSecretNames" . | quote }}
            {{- end }}
            {{- if include "baton.usersEnabled" . }}
            - name: BATON_USERS
              value: "true"
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 9090
            - name: health
              containerPort: 8080
            {{- if ne .Values.api.authentication "None" }}
            - name: api
              containerPort: 3000
            {{- end }}
          lifecycle:
            preStop:
              # Requests keep arriving until every node has removed the pod from its Service endpoints.
              sleep:
                seconds: 3
          # A restart does not help a process that gets no CPU time. One that hangs gives up its Lease by itself.
          livenessProbe:
            httpGet:
              path: /healthz
              port: health
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 30
          readinessProbe:
            httpGet:
              path: /readyz
              port: health
            periodSeconds: 2
            timeoutSeconds: 10
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
      {{- with include "baton.apiSecrets" . | fromJson }}
          volumeMounts:
            {{- range $name, $_ := . }}
            - name: {{ $name }}
              mountPath: /etc/baton/{{ $name }}
              readOnly: true
            {{- end }}
      volumes:
        {{- range $name, $secret := . }}
        - name: {{ $name }}
          secret:
            secretName: {{ $secret }}
            defaultMode: 0440
        {{- end }}
      {{- end }}
