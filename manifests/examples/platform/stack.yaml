# A small platform for evaluation: inventory and job database, DNS server, proxy and chat stand-in. No data is persisted.
apiVersion: apps/v1
kind: Deployment
metadata: { name: platform-mysql }
spec:
  selector: { matchLabels: { app: platform-mysql } }
  template:
    metadata: { labels: { app: platform-mysql } }
    spec:
      containers:
        - name: mysql
          image: mysql:8.4
          env:
            - { name: MYSQL_RANDOM_ROOT_PASSWORD, value: "yes" }
            - { name: MYSQL_DATABASE, valueFrom: { secretKeyRef: { name: platform, key: database } } }
            - { name: MYSQL_USER, valueFrom: { secretKeyRef: { name: platform, key: username } } }
            - { name: MYSQL_PASSWORD, valueFrom: { secretKeyRef: { name: platform, key: password } } }
          ports: [{ containerPort: 3306 }]
          volumeMounts: [{ name: schema, mountPath: /docker-entrypoint-initdb.d }]
      volumes: [{ name: schema, configMap: { name: platform, items: [{ key: platform.sql, path: platform.sql }] } }]
---
apiVersion: v1
kind: Service
metadata: { name: platform-mysql }
spec: { selector: { app: platform-mysql }, ports: [{ port: 3306 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: platform-dns }
spec:
  selector: { matchLabels: { app: platform-dns } }
  template:
    metadata: { labels: { app: platform-dns } }
    spec:
      containers:
        - name: knot
          image: cznic/knot:3.4
          command: [knotd, --config, /config/knot.conf]
          ports: [{ containerPort: 53 }]
          volumeMounts:
            - { name: config, mountPath: /config }
            - { name: storage, mountPath: /storage }
            - { name: run, mountPath: /run/knot }
      volumes:
        - { name: config, configMap: { name: platform } }
        - { name: storage, emptyDir: {} }
        - { name: run, emptyDir: {} }
---
apiVersion: v1
kind: Service
metadata: { name: platform-dns }
spec:
  selector: { app: platform-dns }
  ports: [{ name: tcp, port: 53, protocol: TCP }, { name: udp, port: 53, protocol: UDP }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: platform-haproxy }
spec:
  selector: { matchLabels: { app: platform-haproxy } }
  template:
    metadata: { labels: { app: platform-haproxy } }
    spec:
      containers:
        - name: haproxy
          image: haproxy:3.2
          args: [haproxy, -f, /config/haproxy.cfg]
          ports: [{ containerPort: 3306 }, { containerPort: 9999 }]
          volumeMounts: [{ name: config, mountPath: /config }]
      volumes: [{ name: config, configMap: { name: platform } }]
---
apiVersion: v1
kind: Service
metadata: { name: platform-haproxy }
spec:
  selector: { app: platform-haproxy }
  ports: [{ name: mysql, port: 3306 }, { name: admin, port: 9999 }]
---
# HAProxy's admin port has no authentication and can redirect clients, so only Baton's namespace may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: platform-haproxy }
spec:
  podSelector: { matchLabels: { app: platform-haproxy } }
  ingress:
    - ports: [{ port: 3306 }]
    - ports: [{ port: 9999 }]
      from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: baton } } }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: platform-messages }
spec:
  selector: { matchLabels: { app: platform-messages } }
  template:
    metadata: { labels: { app: platform-messages } }
    spec:
      containers:
        - name: messages
          image: python:3-alpine
          command: [python, /config/messages.py, "8080"]
          ports: [{ containerPort: 8080 }]
          volumeMounts: [{ name: config, mountPath: /config }]
      volumes: [{ name: config, configMap: { name: platform } }]
---
apiVersion: v1
kind: Service
metadata: { name: platform-messages }
spec: { selector: { app: platform-messages }, ports: [{ port: 8080 }] }
