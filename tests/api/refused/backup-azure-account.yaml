# Refused by: rule
# Message: must be the name of the storage account
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {azure: {secretName: azure, account: company.blob, container: backups}}
