# A second ledger, in a namespace of its own, which steps delete and bring back. A backup goes by name, so
# it reaches these volumes last, when their PVCs may be gone.
apiVersion: v1
kind: Namespace
metadata: {name: site-archive, labels: {pod-security.kubernetes.io/enforce: privileged}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: archive, namespace: site-archive}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: archive}}
  template:
    metadata: {labels: {app: archive}, annotations: {backup.tripod.dev/exclude: "true"}} # Only the hostPath log is left out.
    spec:
      terminationGracePeriodSeconds: 2 # The PVC must be able to go while a backup of a few seconds runs.
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: archive}}}
      containers:
      - name: archive
        image: tripod.local/client:1
        command: [sh, -c, APPEND_RECORDS]
        resources: {requests: {cpu: 20m}}
        volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]
      volumes: [{name: log, hostPath: {path: LOG_DIR, type: DirectoryOrCreate}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: STORAGE_CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
