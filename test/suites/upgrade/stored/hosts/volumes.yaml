# The volumes that `capture` backs up: one on a local disk and one on Ceph.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: local, namespace: default}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared, namespace: default}
spec: {storageClassName: shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: archive, namespace: default}
spec:
  nodeSelector: {captured: "yes"}
  containers:
  - name: shell
    image: tripod.local/client:1
    command: [sleep, "1000000"]
    volumeMounts: [{name: local, mountPath: /local}, {name: shared, mountPath: /shared}]
  volumes:
  - {name: local, persistentVolumeClaim: {claimName: local}}
  - {name: shared, persistentVolumeClaim: {claimName: shared}}
