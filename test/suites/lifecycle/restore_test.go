//go:build cluster

package lifecycle

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	laterNamespace = "later"
	inLater        = "kubectl -n " + laterNamespace + " "
	// sharedVolumeDir is where the test CSI driver looks for the volume of writerManifest.
	sharedVolumeDir = "/var/lib/csidriver/volumes/shared"
	// oldImage and newImage have the same content.
	oldImage = "tripod.local/client:1"
	newImage = "tripod.local/client:2"
)

// databaseManifest has a StatefulSet on a local volume. Its arguments are the name and the image.
const databaseManifest = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: db, image: "%[2]s", command: [sleep, "1000000"], volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
`

// writerManifest has a Deployment on a volume that no attachment protects. Its pod ignores SIGTERM, and so keeps its
// volume for longer than the test takes.
const writerManifest = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: later-shared}
spec: {storageClassName: "", capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], csi: {driver: ` + testbed.CSIDriver + `, volumeHandle: shared}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shared}
spec: {storageClassName: "", volumeName: later-shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: writer}
spec:
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      terminationGracePeriodSeconds: 3600
      containers: [{name: writer, image: "` + oldImage + `", command: [sleep, "1000000"], volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: shared}}]
`

// prepareLaterChanges creates the objects that makeLaterChanges changes.
func (s site) prepareLaterChanges(t *testing.T, operator testbed.Host) {
	var nodes []string
	for _, h := range s.Nodes() {
		h.Run(t, "ctr -n k8s.io images tag --force "+oldImage+" "+newImage)
		h.Run(t, "mkdir -p "+sharedVolumeDir+`/data; echo '{"ID":"shared"}' >`+sharedVolumeDir+"/volume.json")
		nodes = append(nodes, h.Name())
	}
	operator.Run(t, "kubectl create namespace "+laterNamespace+"; "+inLater+"create rolebinding team --clusterrole view --user ann --user bob")
	s.ExemptNamespace(t, laterNamespace)
	s.Apply(t, laterNamespace, testbed.CSIDriverOn(nodes...)+"---"+writerManifest)
	for _, name := range []string{"upgraded", "downgraded"} {
		s.Apply(t, laterNamespace, fmt.Sprintf(databaseManifest, name, oldImage))
	}
	awaitRollouts(t, operator, "statefulset/upgraded", "statefulset/downgraded", "deployment/writer")
}

// makeLaterChanges revokes access, upgrades two databases, adds a third, and replaces the writer.
func (s site) makeLaterChanges(t *testing.T, operator testbed.Host) {
	operator.Run(t, inLater+`patch rolebinding team --type json -p '[{"op":"remove","path":"/subjects/0"}]'`)
	operator.Run(t, "kubectl label namespace "+laterNamespace+" pod-security.kubernetes.io/audit=restricted")
	for _, name := range []string{"upgraded", "downgraded", "added"} {
		s.Apply(t, laterNamespace, fmt.Sprintf(databaseManifest, name, newImage))
	}
	operator.Run(t, inLater+"delete pod -l app=writer --grace-period 1")
	awaitRollouts(t, operator, "statefulset/upgraded", "statefulset/downgraded", "statefulset/added", "deployment/writer")
	operator.Run(t, inLater+"exec added-0 -- sh -c 'echo newer-data >/data/file'")
}

// checkLaterChanges expects that a restore has undone none of makeLaterChanges in a harmful way, and removes the objects.
func (s site) checkLaterChanges(t *testing.T, operator testbed.Host) {
	operator.Await(t, inLater+"auth can-i get pods --as bob", "yes")
	operator.ExpectFailure(t, inLater+"auth can-i get pods --as ann", "no")
	operator.Run(t, "kubectl get namespace "+laterNamespace+" --show-labels", "audit=restricted")

	s.Apply(t, laterNamespace, fmt.Sprintf(databaseManifest, "added", newImage))
	operator.Await(t, inLater+"exec added-0 -- cat /data/file", "newer-data")

	operator.Await(t, inLater+"get pods -l app=writer", "SchedulingGated", "Terminating")
	operator.Run(t, releaseCommand(t, operator, "deployment writer", "to stop writing to PVC shared"))
	awaitRollouts(t, operator, "deployment/writer")

	operator.Await(t, inLater+"get pod upgraded-0", "SchedulingGated")
	operator.Await(t, "! controld status 2>&1", "waits for a newer version")
	s.Apply(t, laterNamespace, fmt.Sprintf(databaseManifest, "upgraded", newImage))
	awaitRollouts(t, operator, "statefulset/upgraded")

	operator.Run(t, inLater+"delete pod downgraded-0") // Its replacement must wait too.
	operator.Await(t, inLater+"get pod downgraded-0", "SchedulingGated")
	operator.Run(t, releaseCommand(t, operator, "pod downgraded-0", "would run "+oldImage+" on PVC data-downgraded-0"))
	awaitRollouts(t, operator, "statefulset/downgraded")
	operator.Await(t, "kubectl get namespace "+laterNamespace+" -o yaml >/root/later.yaml; ! grep '^    restore-hold' /root/later.yaml")

	// The driver must outlive the pod that uses it.
	operator.Run(t, inLater+"delete deployment writer --cascade=orphan; "+inLater+"delete replicasets --all --cascade=orphan; "+inLater+"delete pod -l app=writer --grace-period 1")
	operator.Run(t, "kubectl delete namespace "+laterNamespace+" --timeout 3m; kubectl delete pv/later-shared csidriver/"+testbed.CSIDriver)
}

var quotedCommand = regexp.MustCompile("`(kubectl [^`]+)`")

// releaseCommand returns the command with which `controld why` explains a hold.
func releaseCommand(t *testing.T, operator testbed.Host, object, cause string) string {
	t.Helper()
	out := operator.Await(t, "controld why -n "+laterNamespace+" "+object+" -o json", cause)
	t.Log(out)
	command := quotedCommand.FindStringSubmatch(out)
	if command == nil {
		t.Fatalf("got %s, want a kubectl command", out)
	}
	return command[1]
}

func awaitRollouts(t *testing.T, operator testbed.Host, workloads ...string) {
	t.Helper()
	for _, workload := range workloads {
		operator.Await(t, inLater+"rollout status --timeout 20s "+workload)
	}
}
