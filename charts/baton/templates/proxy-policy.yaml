{{- /*
The proxy runs as pods that get the passwords of the cluster's MysqlUsers. This policy requires the author of spec.routing.proxy to have
permission to create pods too.
*/ -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create (include "baton.proxyEnabled" .)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-proxy
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "baton.namespaceSelector" . | nindent 4 }}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  variables:
    # A fleet's template is checked too, because the operator copies it into clusters with its own permissions.
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # Another source gives a fleet other clusters, so its proxies count as new.
    - name: old
      expression: >-
        oldObject == null || variables.fleet && dyn(object.spec).source != dyn(oldObject.spec).source
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    - name: changed
      expression: >-
        variables.new.?routing.?proxy.orValue(null) != null && variables.new.?routing.?proxy != variables.old.?routing.?proxy
  validations:
    {{- if not (include "baton.proxyEnabled" .) }}
    - expression: "!variables.changed"
      message: "the proxy runs as pods, but the operator has no permission to create them; {{ include "baton.enable" (list . "proxy") }}"
    {{- end }}
    - expression: >-
        !variables.changed || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "the proxy runs as pods, so setting or changing it requires permission to create pods in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-proxy
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-proxy
  validationActions: [Deny]
{{- end }}
