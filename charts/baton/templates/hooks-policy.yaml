{{- /* Hooks run as Jobs that the operator creates: who writes them must be allowed to create Jobs anyway. */ -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create .Values.jobs.enabled) }}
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
    # Of a fleet those of its template: the operator writes them into clusters by its own right.
    - name: writes-hooks
      expression: >-
        request.resource.resource == 'mysqlfleets'
        ? has(object.spec.template.hooks) && object.spec.template.hooks != null && size(object.spec.template.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.template.hooks) || object.spec.template.hooks != oldObject.spec.template.hooks)
        : has(object.spec.hooks) && size(object.spec.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.hooks) || object.spec.hooks != oldObject.spec.hooks)
  validations:
    - expression: authorizer.group('batch').resource('jobs').namespace(request.namespace).check('create').allowed()
      message: "hooks run as Jobs: to write them you need the right to create Jobs in this namespace"
      reason: Forbidden
    {{- if not .Values.jobs.enabled }}
    - expression: "false"
      message: "hooks run as Jobs, and this operator may create none: install its chart with jobs.enabled=true first"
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
