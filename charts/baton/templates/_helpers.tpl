{{- /* Shared names, labels, RBAC rules and validation of the values. */ -}}

{{- define "baton.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "baton.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else if contains (include "baton.name" .) .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "baton.name" .) | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "baton.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "baton.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "baton.leaseName" -}}
{{- default (include "baton.fullname" .) .Values.lease.name -}}
{{- end -}}

{{- define "baton.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{- printf "%s@%s" .repository .digest -}}
{{- else -}}
{{- printf "%s:%s" .repository (default $.Chart.AppVersion .tag) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* "true" or empty. After `helm upgrade --reuse-values` from an older chart, these sections of the values are missing. */ -}}
{{- define "baton.instancesEnabled" }}{{ if or (.Values.instances).enabled (eq (toString .Values.preset) "instances") }}true{{ end }}{{ end -}}
{{- define "baton.backupsEnabled" }}{{ if or (.Values.backups).enabled (eq (toString .Values.preset) "instances") }}true{{ end }}{{ end -}}
{{- define "baton.proxyEnabled" }}{{ if or (.Values.proxy).enabled (eq (toString .Values.preset) "instances") }}true{{ end }}{{ end -}}
{{- define "baton.usersEnabled" }}{{ if or (.Values.users).enabled (eq (toString .Values.preset) "instances") }}true{{ end }}{{ end -}}
{{- define "baton.jobsEnabled" }}{{ if or .Values.jobs.enabled (eq (toString .Values.preset) "existing") }}true{{ end }}{{ end -}}
{{- define "baton.fleetsEnabled" }}{{ if or .Values.fleets.enabled (eq (toString .Values.preset) "existing") }}true{{ end }}{{ end -}}

{{- /* "true" if the chart installs the admission policies that apply to every cluster. */ -}}
{{- define "baton.hasPolicies" -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create (include "baton.jobsEnabled" .) (include "baton.fleetsEnabled" .) (include "baton.instancesEnabled" .) (include "baton.backupsEnabled" .) (include "baton.proxyEnabled" .)) }}true{{ end -}}
{{- end -}}

{{- /* The number of waiting Jobs, or empty for none. */ -}}
{{- define "baton.waitingJobs" -}}
{{- if and (kindIs "invalid" .Values.jobs.waiting) (eq (toString .Values.preset) "existing") }}2{{ else }}{{ .Values.jobs.waiting | default "" }}{{ end -}}
{{- end -}}

{{- /* Tells how to turn a feature on. Takes a list of the root context and the feature's key in the values. */ -}}
{{- define "baton.enable" -}}
{{- $release := (first .).Release -}}
upgrade the chart with {{ last . }}.enabled=true: helm upgrade {{ $release.Name }} charts/baton --namespace {{ $release.Namespace }} --reset-then-reuse-values --set {{ last . }}.enabled=true
{{- /* The other manifest would turn off what is on now. */ -}}
{{- if not (or (include "baton.instancesEnabled" (first .)) (include "baton.jobsEnabled" (first .))) }} (in place of manifests/baton.yaml, apply baton-{{ has (last .) (list "jobs" "fleets") | ternary "existing" "instances" }}.yaml){{ end }}
{{- end -}}

{{- /* Rejects conflicting values when the chart is rendered, before anything is applied. */ -}}
{{- define "baton.check" -}}
{{- if not .Values.rbac.clusterWide -}}
{{- if .Values.preset -}}
{{- fail "a preset requires rbac.clusterWide=true, because its admission policies are cluster-scoped" -}}
{{- end -}}
{{- if not .Values.namespaces -}}
{{- fail "rbac.clusterWide=false requires namespaces; list the namespaces that the operator manages" -}}
{{- end -}}
{{- if .Values.crds.install -}}
{{- fail "rbac.clusterWide=false cannot install the CRDs, which are cluster-scoped; set crds.install=false and ask a cluster administrator to install them" -}}
{{- end -}}
{{- if or (include "baton.jobsEnabled" .) (include "baton.fleetsEnabled" .) -}}
{{- fail "jobs.enabled and fleets.enabled require rbac.clusterWide=true, because their admission policies are cluster-scoped" -}}
{{- end -}}
{{- if include "baton.instancesEnabled" . -}}
{{- fail "instances.enabled requires rbac.clusterWide=true, because its admission policy is cluster-scoped" -}}
{{- end -}}
{{- if include "baton.proxyEnabled" . -}}
{{- fail "proxy.enabled requires rbac.clusterWide=true, because its admission policy is cluster-scoped" -}}
{{- end -}}
{{- if include "baton.backupsEnabled" . -}}
{{- fail "backups.enabled requires rbac.clusterWide=true, because its admission policy is cluster-scoped" -}}
{{- end -}}
{{- end -}}
{{- with .Values.api -}}
{{- if and (eq .authentication "Basic") (not .usersSecretName) -}}
{{- fail "api.authentication=Basic requires api.usersSecretName" -}}
{{- end -}}
{{- if and (eq .authentication "Proxy") (not .proxy.from) -}}
{{- fail "api.authentication=Proxy requires api.proxy.from, because any client can forge the user header; list the trusted proxies" -}}
{{- end -}}
{{- if and (eq .authentication "Token") (not $.Values.rbac.clusterWide) -}}
{{- fail "api.authentication=Token requires rbac.clusterWide=true, because creating TokenReviews is a cluster-wide permission" -}}
{{- end -}}
{{- if and (eq .authentication "Certificate") (not .tls.clientCaSecretName) -}}
{{- fail "api.authentication=Certificate requires api.tls.clientCaSecretName" -}}
{{- end -}}
{{- if and .tls.clientCaSecretName (not .tls.secretName) -}}
{{- fail "api.tls.clientCaSecretName requires api.tls.secretName" -}}
{{- end -}}
{{- if not (or (eq .authentication "None") .tls.secretName .tls.terminatedElsewhere) -}}
{{- fail (printf "api.authentication=%s would serve the API and its credentials in clear text; set api.tls.secretName, or api.tls.terminatedElsewhere=true if a proxy or a service mesh ends TLS" .authentication) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.metrics.serviceMonitor.enabled (not .Values.metrics.service.enabled) -}}
{{- fail "metrics.serviceMonitor.enabled requires metrics.service.enabled" -}}
{{- end -}}
{{- if and .Values.metrics.serviceMonitor.enabled .Values.metrics.podMonitor.enabled -}}
{{- fail "metrics.serviceMonitor and metrics.podMonitor would scrape each operator pod twice; enable only one of them" -}}
{{- end -}}
{{- end -}}

{{- /* The Secrets that the HTTP API uses, as a JSON map from volume name to Secret name. */ -}}
{{- define "baton.apiSecrets" -}}
{{- $secrets := dict -}}
{{- with .Values.api -}}
{{- if eq .authentication "Basic" }}{{ $_ := set $secrets "api-users" .usersSecretName }}{{ end -}}
{{- if ne .authentication "None" -}}
{{- with .tls.secretName }}{{ $_ := set $secrets "api-tls" . }}{{ end -}}
{{- with .tls.clientCaSecretName }}{{ $_ := set $secrets "api-client-ca" . }}{{ end -}}
{{- end -}}
{{- with .orchestratorSettingsSecretName }}{{ $_ := set $secrets "orchestrator-settings" . }}{{ end -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{- /* Environment variables that configure the HTTP API's authentication and TLS. */ -}}
{{- define "baton.apiEnv" -}}
{{- with .Values.api -}}
{{- if ne .authentication "None" -}}
- name: BATON_API_ADDRESS
  value: "[::]:3000"
- name: BATON_API_AUTHENTICATION
  value: {{ .authentication }}
{{- if eq .authentication "Basic" }}
- name: BATON_API_USERS
  value: /etc/baton/api-users/users
{{- end }}
{{- if eq .authentication "Proxy" }}
- name: BATON_API_PROXIES
  value: {{ join "," .proxy.from | quote }}
- name: BATON_API_USER_HEADER
  value: {{ .proxy.userHeader | quote }}
- name: BATON_API_GROUPS_HEADER
  value: {{ .proxy.groupsHeader | quote }}
{{- end }}
{{- with .powerUsers }}
- name: BATON_API_POWER_USERS
  value: {{ join "," . | quote }}
{{- end }}
{{- with .powerGroups }}
- name: BATON_API_POWER_GROUPS
  value: {{ join "," . | quote }}
{{- end }}
{{- if .tls.secretName }}
- name: BATON_API_TLS
  value: /etc/baton/api-tls
{{- end }}
{{- if .tls.clientCaSecretName }}
- name: BATON_API_CLIENT_CA
  value: /etc/baton/api-client-ca/ca.crt
{{- end }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "baton.pullSecretNames" -}}
{{- $names := list -}}
{{- range .Values.imagePullSecrets }}{{ $names = append $names .name }}{{ end -}}
{{- join "," $names -}}
{{- end -}}

{{- /* The namespaces in which Jobs may run, as JSON. A Job runs in the namespace of its MysqlCluster. */ -}}
{{- define "baton.jobNamespaces" -}}
{{- $fallback := list .Release.Namespace (eq (toString .Values.preset) "existing" | ternary "default" .Release.Namespace) | uniq -}}
{{- $namespaces := .Values.jobs.namespaces | default .Values.namespaces | default $fallback -}}
{{- toJson (dict "names" $namespaces) -}}
{{- end -}}

{{- define "baton.selectorLabels" -}}
app.kubernetes.io/name: {{ include "baton.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "baton.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{ include "baton.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/component: operator
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- /* The operator's RBAC rules in the namespaces that it manages. Secrets are read by name and never listed. */ -}}
{{- define "baton.rules" -}}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters, mysqlswitchovers, mysqloperations]
  verbs: [get, list, watch]
# For requests through the orchestrator API and the web UI, and for the switchover before a labeled primary pod is deleted.
- apiGroups: [mysql.baton.dev]
  resources: [mysqlswitchovers, mysqloperations]
  verbs: [create]
# Stores the downtimes, promotion rules and tags that users set through the orchestrator API.
- apiGroups: [mysql.baton.dev]
  resources: [mysqlregistrations]
  verbs: [get, list, watch, create, update]
# Deletes old requests, and the dry runs that the web UI creates to show a switchover's checks.
- apiGroups: [mysql.baton.dev]
  resources: [mysqlswitchovers, mysqloperations]
  verbs: [delete]
# For pauses, maintenance and acknowledgments that users request in the web UI.
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters, mysqlfailovers]
  verbs: [patch]
{{- if include "baton.fleetsEnabled" . }}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlfleets]
  verbs: [get, list, watch]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters]
  verbs: [create, delete]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlfleets/status]
  verbs: [update]
{{- end }}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlfailovers]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters/status, mysqlfailovers/status, mysqlswitchovers/status, mysqloperations/status]
  verbs: [update]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
- apiGroups: [""]
  resources: [services]
  verbs: [get, create, patch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, create, patch, delete]
{{- include "baton.restrictedEndpointsRule" . }}
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- if include "baton.instancesEnabled" . }}
# patch sets the role label.
- apiGroups: [""]
  resources: [pods]
  verbs: [create, patch, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, update]
- apiGroups: [""]
  resources: [podtemplates, configmaps]
  verbs: [get]
- apiGroups: [""]
  resources: [services]
  verbs: [delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, create, patch, delete]
{{- end }}
{{- if include "baton.backupsEnabled" . }}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlbackups]
  verbs: [get, list, watch, create, delete]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlbackupschedules]
  verbs: [list, watch]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlbackups/status, mysqlbackupschedules/status]
  verbs: [update]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, create, delete]
- apiGroups: [""]
  resources: [pods]
  verbs: [delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
{{- end }}
{{- if include "baton.proxyEnabled" . }}
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, update]
{{- end }}
{{- if include "baton.usersEnabled" . }}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlusers, mysqldatabases]
  verbs: [get, list, watch, patch]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlusers/status, mysqldatabases/status]
  verbs: [get, patch, update]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlusers/finalizers, mysqldatabases/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, update, patch]
{{- end }}
{{- end -}}

{{- /* OpenShift refuses an EndpointSlice with a pod's address without this permission. */ -}}
{{- define "baton.restrictedEndpointsRule" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices/restricted]
  verbs: [create]
{{- end }}
{{- end -}}

{{- /* The namespaceSelector for the namespaces that the operator manages. */ -}}
{{- define "baton.namespaceSelector" -}}
{{- with .Values.namespaces -}}
namespaceSelector:
  matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: In
      values: {{ toJson . }}
{{- else -}}
namespaceSelector: {}
{{- end -}}
{{- end -}}

{{- /* An optional list in CEL. A fleet's template has no schema, so an empty key in its YAML arrives as null. */ -}}
{{- define "baton.celList" }}({{ . }}.orValue(null) == null ? [] : {{ . }}.value()){{ end }}

{{- /*
A CEL expression: whether variables.new has `instances` that differ from those of variables.old in more than `count` and
`stopped`. It iterates over the keys, so it also covers fields that are added later.
*/ -}}
{{- define "baton.celInstancesChanged" -}}
variables.new.?instances.orValue(null) != null && variables.new.?instances != variables.old.?instances &&
(variables.old.?instances.orValue(null) == null ||
[variables.new.instances, variables.old.instances].exists(fields, fields.exists(key,
!(key in ['count', 'stopped']) && variables.new.instances[?key] != variables.old.instances[?key])))
{{- end -}}

{{- /* RBAC rules of the Jobs that execute or complete a failover. */ -}}
{{- define "baton.jobRules" -}}
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters, mysqlfailovers, mysqlregistrations]
  verbs: [get]
- apiGroups: [mysql.baton.dev]
  resources: [mysqlclusters/status, mysqlfailovers/status]
  verbs: [update]
# Finds the servers of a cluster that has a podSelector.
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
- apiGroups: [""]
  resources: [secrets]
  {{- with .Values.jobs.secretNames }}
  resourceNames: {{ toJson . }}
  {{- end }}
  verbs: [get]
- apiGroups: [""]
  resources: [services]
  verbs: [get{{ if include "baton.proxyEnabled" . }}, patch{{ end }}]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, create, patch]
{{- include "baton.restrictedEndpointsRule" . }}
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

{{/* Security context of the operator's pods. OpenShift assigns the IDs and rejects 65532, so that default is omitted there. */}}
{{- define "baton.podSecurityContext" -}}
{{- $context := .Values.podSecurityContext }}
{{- if and $context (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if eq (get $context . | int) 65532 }}
{{- $context = omit $context . }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* Environment variables for the optional settings of Job pods. "$$" keeps Kubernetes from expanding $(NAME) in a value. */}}
{{- define "baton.jobPodEnv" -}}
{{- with .Values.jobs }}
{{- $options := dict "POD_LABELS" .podLabels "POD_ANNOTATIONS" .podAnnotations "POD_SECURITY_CONTEXT" .podSecurityContext "HOOK_RESOURCES" .hookResources "WAITING" (include "baton.waitingJobs" $ | int) "PLACEMENT" dict }}
{{- range $key, $value := dict "nodeSelector" .nodeSelector "tolerations" (.tolerations | default $.Values.tolerations) "affinity" .affinity "priorityClassName" .priorityClassName }}
{{- if $value }}
{{- $_ := set $options.PLACEMENT $key $value }}
{{- end }}
{{- end }}
{{- $requests := omit .resources.requests "cpu" "memory" }}
{{- $limits := omit .resources.limits "memory" }}
{{- if or $requests $limits }}
{{- $_ := set $options "RESOURCES" (dict "requests" $requests "limits" $limits) }}
{{- end }}
{{- range $name, $value := $options }}
{{- if $value }}
- name: BATON_JOB_{{ $name }}
  value: {{ toJson $value | replace "$" "$$" | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
