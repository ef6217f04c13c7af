apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 5
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}
      tolerations:
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      containers:
      - name: web
        image: tripod.local/web:1
        env: [{name: DRAIN, value: "2"}]
        resources: {requests: {cpu: 20m}}
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 5, timeoutSeconds: 5}
      # The readiness probe shows that the forbidden port listens, so only the policy blocks it.
      - name: admin
        image: tripod.local/web:1
        env: [{name: PORT, value: "9090"}]
        readinessProbe: {tcpSocket: {port: 9090}, periodSeconds: 5, timeoutSeconds: 5}
