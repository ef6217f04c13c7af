# The test replaces SUBNET with the first three octets of the hosts' addresses, and WORKER with the worker's name.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeSelector: {kubernetes.io/hostname: WORKER}
      securityContext: {runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534}
      containers:
      - name: postgres
        image: tripod.local/postgres:1
        env: [{name: PGDATA, value: /volume/data}]
        command:
        - sh
        - -euc
        - |
          if [ ! -d $PGDATA ]; then
            initdb -U postgres -A trust --no-locale --no-sync --wal-segsize=1
            echo 'host all all all trust' >>$PGDATA/pg_hba.conf
          fi
          chmod 700 $PGDATA
          exec postgres -h '*' -k /tmp -c shared_buffers=16MB -c jit=off
        volumeMounts: [{name: data, mountPath: /volume}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}
---
apiVersion: network.tripod.dev/v1
kind: AddressPool
metadata: {name: databases}
spec: {addresses: [SUBNET.224/29], autoAssign: false}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: LoadBalancer, loadBalancerIP: SUBNET.226, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 2
      containers: [{name: web, image: "tripod.local/web:1", imagePullPolicy: Always}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, clusterIP: 10.96.0.80, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: printer}
data: {url: "ipp://SUBNET.99/"}
