apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db}
spec: {storageClassName: CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, fsGroupChangePolicy: OnRootMismatch}
      terminationGracePeriodSeconds: 2
      # PLACEMENT
      containers:
      - name: postgres
        image: tripod.local/postgres:1
        env:
        - {name: PGDATA, value: /volume/data}
        - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
        command:
        - sh
        - -euc
        - |
          if [ ! -d $PGDATA ]; then
            initdb -D /tmp/new -U postgres -A trust --no-locale --no-sync --wal-segsize=1
            echo 'host all all all trust' >>/tmp/new/pg_hba.conf
            echo 'CREATE TABLE client_rows (id bigint PRIMARY KEY)' | postgres --single -F -D /tmp/new postgres
            rm -r /tmp/new/base/1 /tmp/new/base/4 # the template databases
            cp -r /tmp/new /volume/
            sync /volume/new /volume/new/* /volume/new/*/* /volume/new/*/*/*
            mv /volume/new $PGDATA
          fi
          # Each instance writes its own log, also when no client reaches it. The test compares it with the next instance's copy.
          mkdir -p /volume/beats /volume/seen/$POD_UID
          cp -r /volume/beats/. /volume/seen/$POD_UID/
          while sleep 0.5; do echo beat || true; done >>/volume/beats/$POD_UID &
          exec postgres -h '*' -k /tmp -c cluster_name=$POD_UID -c recovery_init_sync_method=syncfs -c shared_buffers=16MB -c jit=off -c autovacuum=off
        volumeMounts: [{name: data, mountPath: /volume}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: db}}]
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 5432, nodePort: 30432}]}
