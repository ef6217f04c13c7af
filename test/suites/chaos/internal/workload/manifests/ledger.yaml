# Each pod runs append-records.sh on a volume of its own.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ledger}
spec:
  replicas: HOST_COUNT
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: ledger}}
  template:
    metadata: {labels: {app: ledger}, annotations: {backup.tripod.dev/exclude: "true"}} # Only the hostPath log is left out.
    spec:
      terminationGracePeriodSeconds: 6
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: ledger}}}
      tolerations:
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      containers:
      - name: ledger
        image: tripod.local/client:1
        command: [sh, -c, APPEND_RECORDS]
        resources: {requests: {cpu: 20m}}
        volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]
      volumes: [{name: log, hostPath: {path: LOG_DIR, type: DirectoryOrCreate}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: STORAGE_CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
