# The application that `capture` runs on host 1, so that its node has state of many kinds.
apiVersion: v1
kind: Secret
metadata: {name: shop, namespace: default}
stringData: {motto: opens whole}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: records, namespace: default}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: records, namespace: default, labels: {app: records}}
spec:
  nodeSelector: {captured: "yes"}
  containers:
  - name: shell
    image: tripod.local/client:1
    command: [sleep, "1000000"]
    resources: {limits: {cpu: 100m, memory: 32Mi}}
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: records}}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default, labels: {app: web}}
spec:
  nodeSelector: {captured: "yes"}
  containers: [{name: web, image: "tripod.local/web:1", imagePullPolicy: Always}]
---
apiVersion: v1
kind: Pod
metadata: {name: migration, namespace: default}
spec:
  nodeSelector: {captured: "yes"}
  restartPolicy: Never
  containers: [{name: shell, image: "tripod.local/client:1", command: [sh, -c, "echo migrated >/dev/termination-log"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: evicted, namespace: default}
spec:
  nodeSelector: {captured: "yes"}
  terminationGracePeriodSeconds: 1
  containers:
  - name: shell
    image: tripod.local/client:1
    command: [sh, -c, "printf %200000s >/scratch/file; sleep 1000000"]
    volumeMounts: [{name: scratch, mountPath: /scratch}]
  volumes: [{name: scratch, emptyDir: {sizeLimit: 64Ki}}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: default}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: records}}}, {ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.128/25]}}]
    ports: [{port: 8080}]
