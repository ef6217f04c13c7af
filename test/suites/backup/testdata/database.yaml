apiVersion: v1
kind: Namespace
metadata: {name: database}
---
# The small buffer cache and WAL make PostgreSQL write to both volumes all the time.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres, namespace: database}
spec:
  selector: {matchLabels: {app: postgres}}
  template:
    metadata: {labels: {app: postgres}}
    spec:
      nodeSelector: {example.com/data: "true"}
      securityContext: {runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, fsGroupChangePolicy: OnRootMismatch}
      containers:
      - name: postgres
        image: tripod.local/postgres:1
        env: [{name: PGDATA, value: /data/postgres}, {name: PGHOST, value: /tmp}, {name: PGUSER, value: postgres}]
        command:
        - sh
        - -euc
        - |
          [ -d $PGDATA ] || initdb -U postgres -A trust --no-locale --no-sync --data-checksums --wal-segsize=1 --waldir=/wal/postgres
          exec postgres -k /tmp -c shared_buffers=2MB -c min_wal_size=4MB -c max_wal_size=16MB -c jit=off
        volumeMounts: [{name: data, mountPath: /data}, {name: wal, mountPath: /wal}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
  - metadata: {name: wal}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
