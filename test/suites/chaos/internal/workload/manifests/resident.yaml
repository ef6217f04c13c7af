# A server on each node, which no action asks to stop. A host's node port leads only to that host's pod.
apiVersion: v1
kind: Service
metadata: {name: resident}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: resident}
  ports: [{port: 8080, nodePort: RESIDENT_PORT}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: resident}
spec:
  selector: {matchLabels: {app: resident}}
  template:
    metadata: {labels: {app: resident}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: web, image: "tripod.local/web:1"}]
