apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: shop}
value: 10
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {edition: "{{ .Values.edition }}"}
---
apiVersion: example.com/v1
kind: Catalog
metadata: {name: main}
spec: {edition: "{{ .Values.edition }}"}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  selector: {app: db}
  ports: [{port: 80}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 1
  serviceName: web
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db, edition: "{{ .Values.edition }}"}
    spec:
      serviceAccountName: shop
      priorityClassName: shop
      containers:
      - name: nginx
        image: tripod.local/nginx:1
        volumeMounts: [{name: data, mountPath: /usr/share/nginx/html}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      storageClassName: local-path
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 320Mi}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: schema}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: schema, image: "tripod.local/nginx:1", command: [nginx, -v]}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "0 0 29 2 *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: report, image: "tripod.local/report:1"}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: db}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}
  maxReplicas: 1
  metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 1Gi}}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata:
      labels: {app: agent}
    spec:
      containers: [{name: agent, image: "tripod.local/pause:1"}]
