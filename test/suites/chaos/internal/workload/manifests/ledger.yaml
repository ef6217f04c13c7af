# Each pod appends numbered records to its volume, and logs a record on the host once its fsync has returned. The
# shell is PID 1 and ignores SIGTERM, so it writes until it is killed: a successor that starts too early interleaves.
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
        command:
        - sh
        - -c
        - |
          writer=$(cut -c1-8 /proc/sys/kernel/random/uuid) number=0
          while :; do
            number=$((number + 1))
            record="$(date +%s) $writer $number"
            echo "$record" >>/data/records && dd if=/dev/null of=/data/records conv=notrunc,fsync 2>/dev/null &&
              echo "record $record $HOSTNAME" >>/log/workloads
            sleep 0.5
          done
        resources: {requests: {cpu: 20m}}
        volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]
      volumes: [{name: log, hostPath: {path: LOG_DIR, type: DirectoryOrCreate}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: STORAGE_CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
