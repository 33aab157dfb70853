# mysqld_exporter as a sidecar of the instances of the MysqlCluster shop. Needs the chart value users.enabled=true and the
# Prometheus Operator. When the MysqlUser is ready, set spec.instances.podTemplateName to shop-pods. See docs/monitoring.md.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: exporter
spec:
  clusterName: shop
  host: 127.0.0.1
  secretName: shop-exporter
  maxConnections: 3
  grants:
    - database: "*"
      privileges: [PROCESS, REPLICATION CLIENT]
    - database: performance_schema
      privileges: [SELECT]
---
apiVersion: v1
kind: PodTemplate
metadata:
  name: shop-pods
template:
  spec:
    containers:
      - name: exporter
        image: prom/mysqld-exporter:v0.17.2
        args: ["--mysqld.address=127.0.0.1:3306", "--mysqld.username=exporter"]
        env:
          - name: MYSQLD_EXPORTER_PASSWORD
            valueFrom:
              secretKeyRef: { name: shop-exporter, key: password }
        ports:
          - { name: metrics, containerPort: 9104 }
        resources:
          requests: { cpu: 10m, memory: 32Mi }
          limits: { memory: 128Mi }
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: shop
spec:
  selector:
    matchLabels:
      mysql.baton.dev/cluster: shop
  podMetricsEndpoints:
    - port: metrics
