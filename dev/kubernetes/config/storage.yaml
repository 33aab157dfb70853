# The StorageClasses that provisioner.py serves.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: dev.baton.dev/loop
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-fixed}
provisioner: dev.baton.dev/loop
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-other}
provisioner: dev.baton.dev/loop
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: node}
provisioner: dev.baton.dev/loop
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: zone}
provisioner: dev.baton.dev/loop
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: network}
provisioner: dev.baton.dev/loop
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
