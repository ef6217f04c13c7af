package testbed

import "strings"

// CSIDriver is the driver name that test/tools/csidriver registers.
const CSIDriver = "csi.tripod.test"

// csiDriverManifest deploys the test driver as a DaemonSet, like a third-party CSI driver.
const csiDriverManifest = `
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.tripod.test}
spec: {attachRequired: false, fsGroupPolicy: File}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: driver}
spec:
  selector: {matchLabels: {app: driver}}
  template:
    metadata: {labels: {app: driver}}
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [NODES]}]}]
      terminationGracePeriodSeconds: 1
      containers:
      - name: driver
        image: tripod.local/csidriver:1
        securityContext: {privileged: true}
        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
        volumeMounts:
        - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
        - {name: disk, mountPath: /var/lib/csidriver}
        - {name: dev, mountPath: /dev}
      volumes:
      - {name: kubelet, hostPath: {path: /var/lib/kubelet}}
      - {name: disk, hostPath: {path: /var/lib/csidriver, type: DirectoryOrCreate}}
      - {name: dev, hostPath: {path: /dev}}
`

// CSIDriverOn is the manifest that runs test/tools/csidriver on these nodes, with its disk in their /var/lib/csidriver.
// Its namespace needs ExemptNamespace.
func CSIDriverOn(nodes ...string) string {
	return strings.ReplaceAll(csiDriverManifest, "NODES", strings.Join(nodes, ", "))
}
