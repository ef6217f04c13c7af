# The packaged application of a chaos run. fleet.go builds it in two versions.
apiVersion: v1
kind: Secret
metadata: {name: shop}
stringData: {version: "VERSION"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 1
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers:
      - name: shop
        image: tripod.local/web:1
        env: [{name: WHO, value: "VERSION"}]
