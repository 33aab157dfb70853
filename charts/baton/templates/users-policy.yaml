{{- /*
The operator reads or creates the Secret of a MysqlUser with its own permissions. This policy requires the author to have permission to
get that Secret. Changes of metadata are not checked, so a finalizer can always be removed.
*/ -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create (include "baton.usersEnabled" .)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-users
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
        resources: [mysqlusers, mysqldatabases]
  matchConditions:
    - name: writes-spec
      expression: oldObject == null || object.spec != oldObject.spec
  {{- if include "baton.usersEnabled" . }}
  variables:
    - name: secret
      expression: dyn(object.spec).?secretName.orValue(dyn(object.metadata).name)
  validations:
    - expression: >-
        request.resource.resource != 'mysqlusers' ||
        authorizer.group('').resource('secrets').namespace(request.namespace).name(variables.secret).check('get').allowed()
      messageExpression: "'Baton would use secrets/' + string(variables.secret) + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get the Secret of the MysqlUser
      reason: Forbidden
  {{- else }}
  validations:
    - expression: "false"
      message: "the operator does not manage MysqlUsers and MysqlDatabases; {{ include "baton.enable" (list . "users") }}"
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-users
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-users
  validationActions: [Deny]
{{- end }}
