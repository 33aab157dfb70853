{{- /* Without fleets.enabled the operator cannot read a MysqlFleet, so it cannot report that in the status. */ -}}
{{- if and .Values.rbac.clusterWide .Values.rbac.create (not (include "baton.fleetsEnabled" .)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-no-fleets
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- include "baton.namespaceSelector" . | nindent 4 }}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlfleets]
  validations:
    - expression: "false"
      message: "the operator ignores MysqlFleets; {{ include "baton.enable" (list . "fleets") }}"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-no-fleets
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-no-fleets
  validationActions: [Warn]
{{- end }}
