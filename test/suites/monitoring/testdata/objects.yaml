# Prometheus gets a subset of the chart's role. It can only read, and has no nodes/proxy.
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
- {apiGroups: [""], resources: [endpoints, nodes, pods, services], verbs: [list, watch]}
- {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
- {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: default}]
---
# The workload produces the series of volumes, Services, CPU limits, and DNS over UDP and TCP.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: client}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: client}
spec: {selector: {app: client}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: data, persistentVolumeClaim: {claimName: client}}]
      containers:
      - name: client
        image: tripod.local/client:1
        command: [sh, -c, "while sleep 5; do curl -sm 2 client; RES_OPTIONS=use-vc curl -sm 2 client; done"]
        resources: {requests: {cpu: 10m}, limits: {cpu: 1, memory: 64Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
