{{- /*
The operator reads or mounts the objects that a MysqlCluster or a MysqlFleet names, with its own permissions. This policy requires the
author to have those permissions too. A reference is checked when it is new, and when the spec changes where the object is sent.

The API server allows two authorization checks in one expression and 28 in one policy. Each of the first $slots references therefore
has a validation of its own, and any further ones need permission to get all objects of their kind.
*/ -}}
{{- $slots := 12 }}
{{- if include "baton.hasPolicies" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-references
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- with .Values.namespaces }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{- toYaml . | nindent 12 }}
    {{- end }}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  matchConditions:
    # The operator copies a fleet's template, which was checked for the fleet's author.
    - name: not-the-operator
      expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "baton.serviceAccountName" . }}'
  variables:
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # A cluster that a fleet adopts gets that fleet's addresses, so all its references count as new.
    - name: old
      expression: >-
        oldObject == null ||
        dyn(object.metadata).?labels[?'mysql.baton.dev/fleet'].orValue('') != '' &&
        dyn(object.metadata).labels[?'mysql.baton.dev/fleet'] != dyn(oldObject.metadata).?labels[?'mysql.baton.dev/fleet']
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    # Where a template names no Secret, a cluster of the fleet keeps the one that it has. That can be any Secret: "*".
    - name: unnamed
      expression: "variables.fleet ? '*' : ''"
    - name: newSource
      expression: variables.fleet && (oldObject == null || dyn(object.spec).source != dyn(oldObject.spec).source)
    - name: newInstances
      expression: >-
        {{- include "baton.celInstancesChanged" . | nindent 8 }}
    - name: instances
      expression: "variables.newInstances ? variables.new.instances : dyn({})"
    # Instances use the account in NAME-operator without naming it. That Secret can be older than the cluster, and open
    # retained volumes. A fleet's clusters can have any name.
    - name: generated
      expression: >-
        [variables.new, variables.old].all(spec, spec.?instances.orValue(null) == null) ? '' :
        variables.fleet ? '*' : dyn(object.metadata).name + '-operator'
    # Whether the MySQL account is used with other addresses or for other purposes than before.
    - name: newUse
      expression: >-
        variables.newSource || variables.newInstances ||
        {{- range list "credentials" "tls" "podSelector" "port" "discovery" "queries" "promotion.?lagQuery" "failover.?export" "backup" "standby.?repository" "standby.?server" }}
        variables.new.?{{ . }} != variables.old.?{{ . }} ||
        {{- end }}
        {{- range list "host" "port" "secretName" "tlsName" "allowPlaintext" }}
        variables.new[?'import'].hasValue() && variables.new[?'import'].?{{ . }} != variables.old[?'import'].?{{ . }} ||
        {{- end }}
        variables.new.?servers.orValue([]).exists(s, !variables.old.?servers.orValue([]).exists(o,
          o.host == s.host && o.?port == s.?port && (!s.?replicationAddress.hasValue() || o.?replicationAddress == s.?replicationAddress)))
    - name: export
      expression: >-
        variables.new.?failover.?export == variables.old.?failover.?export ? dyn({}) : variables.new.?failover.?export.orValue({})
    # A new instance image would get the secrets of an unchanged repository too.
    - name: repositories
      expression: >-
        ['backup', 'restore'].filter(field, variables.new[?field].orValue(null) != null &&
        (variables.newSource || variables.newInstances || variables.new[?field] != variables.old[?field])).map(field, variables.new[field]) +
        (variables.newUse && variables.new.?standby.?repository.orValue(null) != null ? [variables.new.standby.repository] : [])
    # The proxy uses its Secrets with the cluster's servers.
    - name: proxy
      expression: >-
        variables.new.?routing.?proxy.orValue(null) != null && (variables.newUse || variables.new.?routing.?proxy != variables.old.?routing.?proxy)
        ? variables.new.routing.proxy : dyn({})
    - name: hooks
      expression: >-
        {{ include "baton.celList" "variables.new.?hooks" }}.filter(h, !(h in {{ include "baton.celList" "variables.old.?hooks" }}))
    # The previous MySQL Secret counts too: the operator still tries its account when the new one is refused.
    - name: secrets
      expression: >-
        (variables.newSource
          ? [dyn(object.spec).source.?http.?secretName.orValue(''), dyn(object.spec).source.?sql.?secretName.orValue('')] : []) +
        (variables.newUse
          ? [variables.new.?credentials.?secretName.orValue(variables.unnamed), variables.new.?tls.?caSecretName.orValue(''),
             variables.new.?tls.?clientSecretName.orValue(''), variables.old.?credentials.?secretName.orValue(''),
             dyn(variables.generated)] : []) +
        (variables.newUse ? [variables.new.?standby.?server.?secretName.orValue('')] : []) +
        (variables.newUse || variables.new[?'import'] != variables.old[?'import'] ? [variables.new[?'import'].?secretName.orValue('')] : []) +
        [variables.instances.?certificateSecretName.orValue(''), variables.proxy.?certificateSecretName.orValue('')] +
        {{ include "baton.celList" "variables.proxy.?accountSecretNames" }}.map(s, dyn(s)) +
        {{ include "baton.celList" "variables.instances.?initSql" }}.map(s, s.?secretName.orValue('')) +
        {{- range $field, $key := dict "dns" "tsigSecretName" "consul" "secretName" }}
        (variables.new.?routing.?{{ $field }}.hasValue() && (variables.newSource || variables.new.?domain != variables.old.?domain ||
          variables.new.?otherDomains != variables.old.?otherDomains || variables.new.?queries.?domain != variables.old.?queries.?domain ||
          variables.new.?routing.?deleteWhenPruned != variables.old.?routing.?deleteWhenPruned ||
          variables.new.?routing.?{{ $field }} != variables.old.?routing.?{{ $field }})
          ? [variables.new.routing.{{ $field }}.?{{ $key }}.orValue(variables.unnamed)] : []) +
        {{- end }}
        {{ include "baton.celList" "variables.new.?routing.?proxies" }}
          .filter(p, p.?proxysql.hasValue() && !(p in {{ include "baton.celList" "variables.old.?routing.?proxies" }}))
          .map(p, p.proxysql.?secretName.orValue(variables.unnamed)) +
        (variables.export.?s3.hasValue() ? [variables.export.s3.?secretName.orValue(variables.unnamed)] : []) +
        [variables.export.?encryption.?secretName.orValue('')] +
        {{- range list "s3" "gcs" "azure" "encryption" }}
        variables.repositories.map(r, r.?{{ . }}.?secretName.orValue('')) +
        {{- end }}
        variables.hooks.map(h, h.?http.?secretName.orValue('')) +
        variables.hooks.map(h, h.?sql.?secretName.orValue('')) +
        variables.hooks.map(h, h.?dns.?rfc2136.?tsigSecretName.orValue(''))
    # RESOURCE/NAME of every reference to check. CEL has no flatten() in Kubernetes 1.30, hence join() and split().
    - name: references0
      expression: >-
        (variables.secrets.map(name, 'secrets/' + (name == null ? variables.unnamed : name)) +
        [variables.export.?volumeClaimName.orValue('')].map(name, name != null, 'persistentvolumeclaims/' + name) +
        [variables.instances.?podTemplateName.orValue('')].map(name, name != null, 'podtemplates/' + name) +
        {{ include "baton.celList" "variables.instances.?initSql" }}.map(s, s.?configMapName.orValue('')).map(name, name != null, 'configmaps/' + name) +
        variables.hooks.map(h, h.?podTemplateName.orValue('')).map(name, name != null, 'podtemplates/' + name) +
        variables.repositories.map(r, r.?volume.?claimName.orValue('')).map(name, name != null, 'persistentvolumeclaims/' + name) +
        variables.repositories.map(r, r.?serviceAccountName.orValue('')).map(name, name != null, 'serviceaccounts/' + name) +
        variables.hooks.map(h, h.?job.?serviceAccountName.orValue('')).map(name, name != null, 'serviceaccounts/' + name) +
        variables.hooks.map(h, (
          {{- range $resource, $kind := dict "secrets" "secret" "configmaps" "configMap" }}
          {{ include "baton.celList" "h.?job.?env" }}.map(e, e.?valueFrom.?{{ $kind }}KeyRef.?name.hasValue(), '{{ $resource }}/' + e.valueFrom.{{ $kind }}KeyRef.name) +
          {{ include "baton.celList" "h.?job.?envFrom" }}.map(e, e.?{{ $kind }}Ref.?name.hasValue(), '{{ $resource }}/' + e.{{ $kind }}Ref.name) +
          {{- end }}
          ['']).join(' ')).join(' ').split(' ')
        ).filter(r, r.matches('^[a-z]+/.'))
    # Each list is the previous one without its first reference.
    {{- range $slot := until $slots }}
    - name: references{{ add1 $slot }}
      expression: variables.references{{ $slot }}.filter(r, r != variables.references{{ $slot }}[0])
    {{- end }}
  validations:
    {{- range $slot := until $slots }}
    {{- $list := printf "variables.references%d" $slot }}
    - expression: >-
        size({{ $list }}) == 0 || authorizer.group('').resource({{ $list }}[0].split('/', 2)[0])
        .namespace(request.namespace).name({{ $list }}[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + {{ $list }}[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    {{- end }}
    {{- range list "secrets" "configmaps" "serviceaccounts" "persistentvolumeclaims" "podtemplates" }}
    - expression: >-
        !variables.references{{ $slots }}.exists(r, r.startsWith('{{ . }}/')) ||
        authorizer.group('').resource('{{ . }}').namespace(request.namespace).check('get').allowed()
      message: "this change references more than {{ $slots }} objects; make it in several steps, or obtain permission to get all {{ . }} in the namespace"
      reason: Forbidden
    {{- end }}
    - expression: >-
        !variables.export.?volumeClaimName.hasValue() ||
        authorizer.group('batch').resource('jobs').namespace(request.namespace).check('create').allowed()
      message: "a Job mounts failover.export.volumeClaimName, so setting it requires permission to create Jobs in this namespace"
      reason: Forbidden
    - expression: >-
        ['primaryServiceOptions', 'replicaServiceOptions'].all(field, !variables.new.?routing[?field].hasValue() ||
        !variables.newSource && variables.new.?routing[?field] == variables.old.?routing[?field]) ||
        authorizer.group('').resource('services').namespace(request.namespace).check('create').allowed()
      message: "the options of a Service can expose it outside the cluster, so setting them requires permission to create Services in this namespace"
      reason: Forbidden
    - expression: >-
        !variables.fleet || oldObject != null ||
        authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
      message: "a new fleet takes over the clusters of a deleted fleet with its name, so creating one requires permission to get all Secrets in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-references
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-references
  validationActions: [Deny]
{{- end }}
