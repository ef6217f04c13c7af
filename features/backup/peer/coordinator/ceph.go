package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/cephnode"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// nodeForCeph returns the node that backs up a volume on Ceph, or "". It prefers a node on which a pod uses the volume, so that
// it can be paused. Of several, it takes the first by name, so that volumes which the same pods share go to one node.
// For an unused volume, the choice varies with the set's ID, so that one unsuitable node does not fail every backup.
func (in inventory) nodeForCeph(v *volume, setID string) string {
	for _, phase := range []corev1.PodPhase{corev1.PodRunning, corev1.PodPending} { // The init containers of a pending pod may write.
		var users []string
		for _, pod := range in.pods {
			if pod.Phase == phase && v.usedBy(pod) && in.isUp(pod.NodeName) && cephnode.HasClient(in.nodes[pod.NodeName]) {
				users = append(users, pod.NodeName)
			}
		}
		if len(users) > 0 {
			return slices.Min(users)
		}
	}
	return cephnode.PickClient(slices.Collect(maps.Values(in.nodes)), v.UID+setID)
}

// checkNotMoved returns an error if a pod uses a single-node volume on Ceph on another node than that of its job. That pod
// was not paused, and its hooks did not run. The pods of a node that is down do not count, although they stay Running.
func (in inventory) checkNotMoved(v *volume) error {
	if v.driver != cephapi.Driver || slices.Contains(v.AccessModes, string(corev1.ReadWriteMany)) || slices.Contains(v.AccessModes, string(corev1.ReadOnlyMany)) {
		return nil
	}
	for _, pod := range in.pods {
		if node := in.nodes[pod.NodeName]; node != nil && !isDown(node) && pod.NodeName != v.Node && pod.Phase == corev1.PodRunning && v.usedBy(pod) {
			return fmt.Errorf("pod %s uses it on node %s, but node %s captured it: %w", pod.Name, pod.NodeName, v.Node, sitebackup.ErrDisturbed)
		}
	}
	return nil
}

// isOnCephFS reports whether the upload of a volume can fail because of its pods. Up to Ceph 17, the reader of a snapshot
// loses its access to a directory that a pod deletes.
func (v *volume) isOnCephFS() bool {
	return v.driver == cephapi.Driver && strings.HasPrefix(v.capture.Handle, cephapi.Shared+"/")
}

// copyIfDenied makes the next attempts read a copy of the snapshot, in which no pod deletes anything. It returns the failure with
// its next step. Only the text tells the cause, because restic reports nothing else.
func (v *volume) copyIfDenied(failure error) error {
	if !strings.Contains(failure.Error(), syscall.EACCES.Error()) {
		return failure
	}
	v.capture.Copy = true
	return fmt.Errorf("%w; Ceph 17 and earlier deny the files of a directory that a pod deletes, unless the leader can copy the snapshot: "+
		"see `journalctl -u controld` on the leader", failure)
}
