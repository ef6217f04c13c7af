apiVersion: apps/v1
kind: StatefulSet
metadata: {name: hooks}
spec:
  selector: {matchLabels: {app: hooks}}
  template:
    metadata:
      labels: {app: hooks}
      annotations:
        pre.hook.backup.velero.io/command: '["sh", "-c", "echo pre >>/data/calls; while [ -e /data/hold ]; do sleep 0.1; done; test ! -e /data/fail"]'
        post.hook.backup.velero.io/command: '["sh", "-c", "echo post >>/data/calls"]'
    spec:
      nodeSelector: {example.com/data: "true"}
      terminationGracePeriodSeconds: 1
      containers:
      - name: hooks
        image: tripod.local/client:1
        command: [sleep, "1000000"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
