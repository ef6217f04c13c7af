apiVersion: v1
kind: Namespace
metadata: {name: chaos, labels: {pod-security.kubernetes.io/enforce: privileged}} # The pods log to a hostPath volume.
---
apiVersion: network.tripod.dev/v1
kind: AddressPool
metadata: {name: second}
spec: {addresses: [SECOND_NET.200-SECOND_NET.203], autoAssign: false}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Cluster
  sessionAffinity: None
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata:
  name: web-second
  annotations: {network.tripod.dev/pool: second}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: admin}
spec:
  selector: {app: web}
  ports: [{port: 9090}]
---
# Everybody may reach port 8080 of the web pods, and nobody port 9090.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{ports: [{port: 8080}]}]
