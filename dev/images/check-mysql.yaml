# Three servers from the mysql image, for check-mysql.sh and as a usage example. The passwords are only for a disposable
# cluster.
apiVersion: v1
kind: Namespace
metadata: {name: check-mysql}
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: check-mysql}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: db}
  ports: [{port: 3306}]
---
apiVersion: v1
kind: Secret
metadata: {name: accounts, namespace: check-mysql}
stringData:
  OPERATOR_USER: operator
  # What an SQL string, a shell and sed could trip over.
  OPERATOR_PASSWORD: "o'p\\e&r/@t$HOME`or"
  REPLICATION_USER: replication
  REPLICATION_PASSWORD: replication-password
  APP_USER: app
  APP_PASSWORD: app-password
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: check-mysql}
spec:
  replicas: 3
  serviceName: db
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 5
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999}
      containers:
      - name: mysql
        image: localhost/mysql:9.7
        envFrom: [{secretRef: {name: accounts}}]
        env:
        - {name: SERVICE, value: db}
        - {name: SOURCE_HOST, value: db-0.db}
        - {name: SEMI_SYNC, value: "1"}
        readinessProbe:
          exec: {command: [mysqladmin, ping]}
          periodSeconds: 1
        volumeMounts:
        - {name: data, mountPath: /var/lib/mysql}
        - {name: run, mountPath: /run/mysqld}
      volumes:
      - {name: data, emptyDir: {}}
      - {name: run, emptyDir: {}}
