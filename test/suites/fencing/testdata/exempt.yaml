# The workloads that keep running on a disconnected node. The test fills in the node of the local volume.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon}
spec:
  selector: {matchLabels: {app: daemon}}
  template:
    metadata: {labels: {app: daemon}}
    spec:
      containers: [{name: web, image: "tripod.local/web:1", resources: {requests: {cpu: 100m}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: opted-out}
spec:
  selector: {matchLabels: {app: opted-out}}
  template:
    metadata:
      labels: {app: opted-out}
      annotations: {tripod.dev/fencing: disabled}
    spec:
      containers: [{name: web, image: "tripod.local/web:1", resources: {requests: {cpu: 100m}}}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/local}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [LOCAL_NODE]}]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: local}
spec: {volumeName: local, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: local}
spec:
  serviceName: local
  selector: {matchLabels: {app: local}}
  template:
    metadata: {labels: {app: local}}
    spec:
      containers:
      - name: web
        image: tripod.local/web:1
        resources: {requests: {cpu: 100m}}
        volumeMounts: [{name: local, mountPath: /volume}]
      volumes: [{name: local, persistentVolumeClaim: {claimName: local}}]
---
apiVersion: v1
kind: Service
metadata: {name: local}
spec: {selector: {app: local}, ports: [{port: 8080}]}
