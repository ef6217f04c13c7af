# A pod on each node tries the allowed and the forbidden port.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: tripod.local/client:1
        command:
        - sh
        - -c
        - |
          try() {
            if curl -s -o /dev/null --connect-timeout 1 --max-time 5 "http://$2/healthz"; then result=passed; else result=failed; fi
            echo "connection $(date +%s) $1 $result" >>/log/workloads
          }
          while sleep 3; do
            try allowed "$WEB_SERVICE_HOST"
            try forbidden "$ADMIN_SERVICE_HOST:9090"
          done
        volumeMounts: [{name: log, mountPath: /log}]
      volumes: [{name: log, hostPath: {path: LOG_DIR, type: DirectoryOrCreate}}]
