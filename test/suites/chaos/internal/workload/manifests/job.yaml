# The container logs its start, and the Job allows no retry.
apiVersion: batch/v1
kind: Job
metadata: {generateName: once-}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 60
  template:
    metadata: {annotations: {backup.tripod.dev/exclude: "true"}} # Only the hostPath log is left out.
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
      - name: once
        image: tripod.local/client:1
        command: [sh, -c, 'echo "run $(date +%s) $POD_UID $JOB_UID" >>/log/workloads; sleep 15']
        env:
        - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
        - {name: JOB_UID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']"}}}
        volumeMounts: [{name: log, mountPath: /log}]
      volumes: [{name: log, hostPath: {path: LOG_DIR, type: DirectoryOrCreate}}]
