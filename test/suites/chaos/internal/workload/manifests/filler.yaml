# A pod of low priority takes more than half of each node's two CPUs, so the urgent pod has to preempt one.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: filler}
value: -10
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: filler}
spec:
  replicas: HOST_COUNT
  selector: {matchLabels: {app: filler}}
  template:
    metadata: {labels: {app: filler}}
    spec:
      priorityClassName: filler
      containers:
      - name: filler
        image: tripod.local/web:1
        resources: {requests: {cpu: 1100m}}
