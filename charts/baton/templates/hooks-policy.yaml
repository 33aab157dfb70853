{{- /* The operator runs hooks as Jobs. This policy requires the author of a hook to have permission to create Jobs too. */ -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create (include "baton.jobsEnabled" .)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-hooks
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
    # A fleet's template is checked too, because the operator copies its hooks into clusters with its own permissions.
    - name: writes-hooks
      expression: >-
        request.resource.resource == 'mysqlfleets'
        ? has(object.spec.template.hooks) && object.spec.template.hooks != null && size(object.spec.template.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.template.hooks) || object.spec.template.hooks != oldObject.spec.template.hooks)
        : has(object.spec.hooks) && size(object.spec.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.hooks) || object.spec.hooks != oldObject.spec.hooks)
  validations:
    - expression: authorizer.group('batch').resource('jobs').namespace(request.namespace).check('create').allowed()
      message: "hooks run as Jobs, so adding or changing one requires permission to create Jobs in this namespace"
      reason: Forbidden
    {{- if not (include "baton.jobsEnabled" .) }}
    - expression: "false"
      message: "hooks run as Jobs, but the operator has no permission to create Jobs; {{ include "baton.enable" (list . "jobs") }}"
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-hooks
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-hooks
  validationActions: [Deny]
{{- end }}
