# A primary and three replicas of MySQL as a team runs them that has no operator for it yet:
# a StatefulSet, replication by GTID, lossless semi-sync (SEMI_SYNC). Baton has no part in
# these objects. The passwords are those of servers that are thrown away.
apiVersion: v1
kind: Secret
metadata: {name: shop-accounts}
stringData:
  OPERATOR_USER: baton
  OPERATOR_PASSWORD: baton-password
  REPLICATION_USER: replication
  REPLICATION_PASSWORD: replication-password
  APP_USER: app
  APP_PASSWORD: app-password
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{name: mysql, port: 3306}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 4
  serviceName: db
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      # Short: a server that is asked to stop may acknowledge what no replica has.
      terminationGracePeriodSeconds: 5
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: mysql
        image: localhost/mysql:9.7
        envFrom: [{secretRef: {name: shop-accounts}}]
        env:
        - {name: SERVICE, value: db}
        - {name: SOURCE_HOST, value: db-0.db}
        - {name: SEMI_SYNC, value: "1"}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
        # Only checks the start, with limits that suit a busy machine. After that, Baton monitors the server.
        startupProbe:
          exec: {command: [mysqladmin, ping]}
          periodSeconds: 1
          timeoutSeconds: 10
          failureThreshold: 900
        resources:
          requests: {cpu: 100m, memory: 300Mi}
        volumeMounts:
        - {name: data, mountPath: /var/lib/mysql}
        - {name: run, mountPath: /run/mysqld}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: data, emptyDir: {}}
      - {name: run, emptyDir: {}}
      - {name: tmp, emptyDir: {}}
