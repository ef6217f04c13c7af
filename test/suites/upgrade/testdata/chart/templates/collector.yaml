apiVersion: v1
kind: Secret
metadata: {name: collector}
stringData:
  password: {{ randAlphaNum 24 | quote }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: collector}
spec:
  selector: {matchLabels: {app: collector}}
  template:
    metadata:
      labels: {app: collector, version: {{ .Values.version | quote }}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: c
        image: tripod.local/client:1
        command: [sleep, "86400"]
        volumeMounts: [{name: logs, mountPath: /logs, readOnly: true}]
      volumes: [{name: logs, hostPath: {path: /var/log}}]
