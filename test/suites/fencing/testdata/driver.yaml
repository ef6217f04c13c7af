apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: shared.tripod.test}
spec: {attachRequired: true, fsGroupPolicy: None}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: shared-csi}
spec:
  selector: {matchLabels: {app: shared-csi}}
  template:
    metadata: {labels: {app: shared-csi}}
    spec:
      # The volume's traffic comes from the host's address, like that of the kernel's NFS and iSCSI clients.
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
      - name: driver
        image: tripod.local/postgres:1
        command: [/srv/fencing/csinode]
        securityContext: {privileged: true}
        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
        volumeMounts:
        - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
        - {name: program, mountPath: /srv/fencing, readOnly: true}
      volumes:
      - {name: kubelet, hostPath: {path: /var/lib/kubelet}}
      - {name: program, hostPath: {path: /srv/fencing}}
