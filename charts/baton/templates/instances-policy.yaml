{{- /*
The operator runs instances as pods, with the image and the options of the spec. This policy requires their author to have permission
to create pods too. Scaling, stopping and starting run nothing new, and need no such permission.
*/ -}}
{{- if and .Values.rbac.clusterWide (or .Values.rbac.create (include "baton.instancesEnabled" .)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-instances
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
    # Another source gives a fleet other clusters, so its instances count as new.
    - name: old
      expression: >-
        oldObject == null || variables.fleet && dyn(object.spec).source != dyn(oldObject.spec).source
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    - name: changed
      expression: >-
        {{- include "baton.celInstancesChanged" . | nindent 8 }}
  validations:
    {{- if include "baton.instancesEnabled" . }}
    - expression: >-
        !variables.changed || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "instances run as pods, so setting or changing them requires permission to create pods in this namespace; only count and stopped are exempt"
      reason: Forbidden
    {{- else }}
    - expression: "!variables.changed"
      message: "instances run as pods, but the operator has no permission to create pods; {{ include "baton.enable" (list . "instances") }}"
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-instances
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-instances
  validationActions: [Deny]
{{- end }}
