# The workloads that fencing moves. The test fills in the address of the storage server.
apiVersion: v1
kind: PersistentVolume
metadata: {name: shared}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  csi:
    driver: shared.tripod.test
    volumeHandle: shared-STORAGE_PORT
    volumeAttributes: {server: STORAGE_HOST, port: "STORAGE_PORT"}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {volumeName: shared, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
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
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      terminationGracePeriodSeconds: 2
      containers:
      - name: postgres
        image: tripod.local/postgres:1
        resources: {requests: {cpu: 500m, memory: 128Mi}}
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
            echo 'CREATE TABLE client_rows (id bigint PRIMARY KEY); CREATE TABLE local_rows ()' | postgres --single -F -D /tmp/new postgres
            cp -r /tmp/new /volume/
            mv /volume/new $PGDATA
          fi
          # An instance that no client reaches must still try to write, or the checker would have nothing to find.
          while sleep 1; do
            printf '%s\n' 'INSERT INTO local_rows DEFAULT VALUES \watch 0.2' | psql -h /tmp -U postgres >/dev/null 2>&1 || true
          done &
          # This loop writes even while PostgreSQL waits for a reply that was lost.
          while sleep 0.5; do echo || true; done >>/volume/heartbeat &
          exec postgres -h '*' -k /tmp -c cluster_name=$POD_UID -c recovery_init_sync_method=syncfs -c shared_buffers=16MB -c jit=off
        volumeMounts: [{name: shared, mountPath: /volume}]
      volumes: [{name: shared, persistentVolumeClaim: {claimName: shared}}]
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 5432, nodePort: 30432}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: "tripod.local/web:1", resources: {requests: {cpu: 100m}}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 8080, nodePort: 30080}]}
