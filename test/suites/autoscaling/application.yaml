# A fleet host has 2 CPUs. Two web pods fill it, and with one it is below the scale-down threshold.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: tripod.local/web:1
        env: [{name: DRAIN, value: "8"}] # seconds between SIGTERM and closing the listener
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2, timeoutSeconds: 10}
        resources: {requests: {cpu: 900m}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: web}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      tolerations: [{operator: Exists}]
      containers:
      - name: agent
        image: tripod.local/web:1
        resources: {requests: {cpu: 10m}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: cluster-autoscaler-settings, namespace: kube-system}
data:
  scan-interval: 2s
  scale-down-unneeded-time: 2s
  scale-down-delay-after-add: 5s
