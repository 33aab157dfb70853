# Tells Argo CD what is well. Server-side apply adds these keys to the ConfigMap that is there, and leaves the others:
#   kubectl apply --server-side --field-manager baton -k manifests/gitops/argocd
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: argocd
generatorOptions:
  disableNameSuffixHash: true
  labels:
    app.kubernetes.io/name: argocd-cm
    app.kubernetes.io/part-of: argocd
configMapGenerator:
  - name: argocd-cm
    files:
      - resource.customizations.health.mysql.baton.dev_MysqlBackup=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlBackupSchedule=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlCluster=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlDatabase=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlFailover=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlFleet=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlOperation=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlSwitchover=health.lua
      - resource.customizations.health.mysql.baton.dev_MysqlUser=health.lua
