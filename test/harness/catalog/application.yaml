# The application that runs through an upgrade. Its own image exists only in the supply. packScript sets @VERSION@.
apiVersion: apps/v1
kind: Deployment
metadata: {name: server}
spec:
  selector: {matchLabels: {app: server}}
  template:
    metadata: {labels: {app: server}}
    spec:
      containers:
      - name: web
        image: catalog.example/web:1
        imagePullPolicy: Always
        env: [{name: WHO, value: version-@VERSION@}]
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec:
  selector: {app: server}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: server}
spec:
  podSelector: {matchLabels: {app: server}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: allowed}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: allowed, labels: {app: allowed}}
spec:
  containers: [{name: web, image: "catalog.example/web:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: denied, labels: {app: denied}}
spec:
  containers: [{name: web, image: "catalog.example/web:1"}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: records}
spec:
  selector: {matchLabels: {app: records}}
  template:
    metadata: {labels: {app: records}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: shell
        image: tripod.local/client:1
        command: [sleep, "1000000"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}}
