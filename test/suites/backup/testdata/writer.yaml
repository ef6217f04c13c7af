apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: writer}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: writer}
spec:
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      nodeSelector: {example.com/data: "true"}
      terminationGracePeriodSeconds: 1
      containers:
      - name: writer
        image: tripod.local/client:1
        command: [sh, -ec, 'touch /data/records; n=$(wc -l </data/records); while sleep 0.5; do n=$((n + 1)); echo $n >>/data/records; done']
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: writer}}]
