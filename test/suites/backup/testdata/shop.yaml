apiVersion: v1
kind: Secret
metadata: {name: shop}
stringData: {PASSWORD: example}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      nodeSelector: {example.com/data: "true"}
      terminationGracePeriodSeconds: 1
      containers:
      - name: shop
        image: tripod.local/client:1
        command: [sleep, "1000000"]
        envFrom: [{secretRef: {name: shop}}]
        volumeMounts: [{name: files, mountPath: /files}]
        volumeDevices: [{name: raw, devicePath: /dev/raw}]
  volumeClaimTemplates:
  - metadata: {name: files}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
  - metadata: {name: raw}
    spec: {accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 16Mi}}}
