{{- /*
HAProxy's Runtime API has no password, and a DNS server or Consul may trust the operator's address. Without allowedRoutes, any editor
could therefore point another team's clients at their own server. This policy refuses each route that an object did not have before.
The operator keeps serving the stored ones, so that an upgrade strands no client. With allowedRoutes, the operator checks all routes.

The operator's own writes are checked too, because a fleet's inventory chooses the names of its routes.
*/ -}}
{{- if and (include "baton.hasPolicies" .) (not .Values.allowedRoutes) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "baton.fullname" . }}-routes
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
    # The routes of the new and of the old object, each as a list of the fields that select it.
    - name: routes
      expression: >-
        [dyn(object), dyn(oldObject)]
        .map(o, o == null ? dyn({}) : request.resource.resource == 'mysqlfleets' ? o.spec.template : o.spec)
        .map(spec,
          {{ include "baton.celList" "spec.?routing.?proxies" }}.map(p, p.?haproxy.orValue(null) != null,
            dyn([dyn('haproxy'), p.haproxy.?address.orValue(''), p.haproxy.?server.orValue('')])) +
          {{- range list "writerHostgroup" "readerHostgroup" }}
          {{ include "baton.celList" "spec.?routing.?proxies" }}.map(p, p.?proxysql.?{{ . }}.orValue(null) != null,
            dyn([dyn('proxysql'), p.proxysql.?address.orValue(''), p.proxysql.{{ . }}])) +
          {{- end }}
          (spec.?routing.?dns.orValue(null) == null ? [] :
            ([spec.routing.dns.?name.orValue(spec.?domain.orValue(spec.?queries.?domain.orValue('')))] +
              {{ include "baton.celList" "spec.?otherDomains" }})
            .map(name, dyn([dyn('dns'), spec.routing.dns.?server.orValue(''), spec.routing.dns.?zone.orValue(''), name]))) +
          (spec.?routing.?consul.orValue(null) == null ? [] :
            (size({{ include "baton.celList" "spec.routing.consul.?datacenters" }}) == 0 ? dyn(['']) : spec.routing.consul.datacenters)
            .map(place, dyn([dyn('consul'), spec.routing.consul.?url.orValue(''), spec.routing.consul.?key.orValue(''), place]))))
  validations:
    - expression: variables.routes[0].all(route, route in variables.routes[1])
      message: >-
        a new or changed DNS name, proxy or Consul key in spec.routing needs the chart value allowedRoutes; ask the administrator
        of Baton to list it there with all routes that are already in use, or to allow any with allowedRoutes: {"*": ["*"]}
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "baton.fullname" . }}-routes
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  policyName: {{ include "baton.fullname" . }}-routes
  validationActions: [Deny]
{{- end }}
