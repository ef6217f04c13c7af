apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  nodeSelector: {example.com/data: "true"}
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: reader
    image: tripod.local/client:1
    command: [sh, -ec, 'sha256sum </data/random; exec sleep 1000000']
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: NAME}}]
