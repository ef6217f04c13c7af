# What `make up` deploys: three nginx on three hosts, with a page of ours, behind one Service.
apiVersion: v1
kind: ConfigMap
metadata:
  name: page
  labels: {app: hello}
data:
  index.html: |
    <!doctype html>
    <title>Tripod</title>
    <p>Tripod serves this page.</p>
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  labels: {app: hello}
spec:
  replicas: 3
  selector:
    matchLabels: {app: hello}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {app: hello}
    spec:
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app: hello}
      # after a host is lost, its pods are replaced within half a minute more, not five minutes
      tolerations:
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      containers:
      - name: nginx
        image: tripod.local/nginx:1
        ports:
        - {name: http, containerPort: 80}
        readinessProbe:
          httpGet: {path: /, port: http}
          periodSeconds: 2
        lifecycle:
          # requests that were already on their way when the pod left the Service are still answered
          preStop:
            exec: {command: [sleep, "5"]}
        resources:
          requests: {cpu: 20m, memory: 16Mi}
          limits: {memory: 64Mi}
        volumeMounts:
        - {name: page, mountPath: /usr/share/nginx/html, readOnly: true}
      volumes:
      - name: page
        configMap: {name: page}
---
apiVersion: v1
kind: Service
metadata:
  name: hello
  labels: {app: hello}
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  selector: {app: hello}
  ports:
  - {name: http, port: 80, targetPort: http, nodePort: 30080}
