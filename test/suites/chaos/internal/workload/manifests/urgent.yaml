apiVersion: v1
kind: Pod
metadata: {name: urgent}
spec:
  containers:
  - name: urgent
    image: tripod.local/web:1
    resources: {requests: {cpu: 1100m}}
