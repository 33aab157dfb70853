# Two Applications of Argo CD: the operator from its chart, and your clusters from a repository of yours.
# Replace both repoURLs.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: baton
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.org/baton.git
    targetRevision: main
    path: charts/baton
    helm:
      valuesObject:
        image:
          repository: registry.example.org/baton
  destination:
    server: https://kubernetes.default.svc
    namespace: baton
  syncPolicy:
    automated:
      selfHeal: true
    syncOptions:
      - CreateNamespace=true
      # A client-side apply would store a copy of each definition in an annotation.
      - ServerSideApply=true
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: mysql-clusters
  namespace: argocd
  annotations:
    # Else what the API server fills in, as the port of a server, is a difference for ever.
    argocd.argoproj.io/compare-options: ServerSideDiff=true
spec:
  project: default
  source:
    repoURL: https://git.example.org/databases.git
    targetRevision: main
    path: clusters
  destination:
    server: https://kubernetes.default.svc
    namespace: databases
  syncPolicy:
    # Without prune: with a MysqlCluster goes the Service by which its clients reach the primary.
    automated:
      selfHeal: true
    syncOptions:
      - ServerSideApply=true
