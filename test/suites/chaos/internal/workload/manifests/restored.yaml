# The pod names its node, so that it also starts on a cordoned one.
apiVersion: v1
kind: Pod
metadata: {name: restored}
spec:
  nodeName: NODE_NAME
  terminationGracePeriodSeconds: 1
  tolerations: [{operator: Exists}]
  containers:
  - name: reader
    image: tripod.local/client:1
    command: [sleep, "1000000"]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: restored}}]
