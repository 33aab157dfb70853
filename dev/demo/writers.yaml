# Eight clients that write continuously through the Service and record the outcome of each write. The history is kept in
# memory, so each run needs a new pod.
apiVersion: v1
kind: Pod
metadata: {name: writers, labels: {app: writers}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: writers
    image: localhost/baton-writers:dev
    command: [/usr/bin/baton-writers]
    # The rate is low enough that a rebuilt replica catches up on a busy machine.
    args: [serve, "--addresses=$(HOST):$(PORT)", "--database=$(DATABASE)", --writers=8, --rate=10, --timeout-ms=5000]
    env:
    - name: HOST
      valueFrom: {secretKeyRef: {name: orders-db, key: host}}
    - name: PORT
      valueFrom: {secretKeyRef: {name: orders-db, key: port}}
    - name: DATABASE
      valueFrom: {secretKeyRef: {name: orders-db, key: database}}
    - name: BATON_WRITERS_USER
      valueFrom: {secretKeyRef: {name: orders-db, key: username}}
    - name: BATON_WRITERS_PASSWORD
      valueFrom: {secretKeyRef: {name: orders-db, key: password}}
    resources:
      requests: {cpu: 50m}
    ports: [{containerPort: 8080}]
    readinessProbe:
      httpGet: {path: /healthz, port: 8080}
      periodSeconds: 1
      timeoutSeconds: 10
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
---
# The demo's hooks call the writers.
apiVersion: v1
kind: Service
metadata: {name: writers}
spec: {selector: {app: writers}, ports: [{port: 8080}]}
