apiVersion: v1
kind: PersistentVolume
metadata: {name: static}
spec:
  accessModes: [ReadWriteMany]
  capacity: {storage: 1Gi}
  nfs: {server: nfs.invalid, path: /export} # No pod mounts it.
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: static}
spec: {accessModes: [ReadWriteMany], storageClassName: "", volumeName: static, resources: {requests: {storage: 1Gi}}}
