# One pod that fencing may move. It reports to the chaos command on the switch, which stands in for shared storage: a
# partition between the hosts does not block that path, so only fencing can stop the old instance.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: singleton}
spec:
  replicas: 1
  selector: {matchLabels: {app: singleton}}
  template:
    metadata: {labels: {app: singleton}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: singleton
        image: tripod.local/client:1
        command:
        - sh
        - -c
        - |
          instance=$(cut -c1-8 /proc/sys/kernel/random/uuid)
          while sleep 0.5; do
            curl -s -o /dev/null --max-time 1 "http://SINGLETON_SERVER/?instance=$instance&node=$NODE"
          done
        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
