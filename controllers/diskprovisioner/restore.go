package diskprovisioner

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/ceph/cephnode"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/internal/sitebackup/restoreclaim"
)

const restorePollInterval = time.Second

// findRestore returns the record of a PVC that is filled from a backup set, or nil for any other PVC.
func (c *controller) findRestore(claim *corev1.PersistentVolumeClaim) (*sitebackup.Restore, error) {
	if c.restorer == nil || restoreclaim.Token(claim) == "" {
		return nil, nil
	}
	restore, err := c.restorer.Find(claim)
	if err != nil {
		return nil, sourceError(err.Error())
	}
	return &restore, nil
}

// fill reports whether the new volume has all its data. It remembers the volume, so that polling does not call the node.
func (c *controller) fill(key string, a claimState, location string, created *csi.Volume) bool {
	c.mu.Lock()
	attempt := c.attemptsByClaim[key]
	node := location
	if location == cephLocation {
		failed := a.restore.Phase == sitebackup.PhaseWaiting && a.restore.Error != ""
		node = c.nodeToFillCeph(a.selectedNode, attempt.fillingNode, failed && !attempt.fillFailed)
		attempt.fillFailed = failed
	}
	isNew := attempt.fillingNode != node
	attempt.filling, attempt.fillingNode = created, node
	c.attemptsByClaim[key] = attempt
	c.mu.Unlock()
	if node == "" {
		c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", cephnode.NoClient)
		return false
	}
	if isNew {
		c.recordEvent(a.claim, corev1.EventTypeNormal, "Restoring", fmt.Sprintf("node %s is filling the volume from backup set %s", node, a.restore.Set))
	}
	if a.restore.Error != "" {
		c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", describeRestore(a.restore))
	}
	return c.restorer.Fill(a.claim, driverAt(location), node, created.GetVolumeId())
}

// nodeToFillCeph returns the node that fills a volume on Ceph, or "". It prefers the PVC's selected node, which may be nil, and
// then the current one, because another node starts from the beginning. After a failed job, it prefers another node to the
// current one, which may lack a kernel module.
func (c *controller) nodeToFillCeph(selected *corev1.Node, current string, justFailed bool) string {
	currentNode, _ := c.nodes.Get(current) // It is nil if there is none.
	if justFailed {
		currentNode = nil
	}
	for _, node := range []*corev1.Node{selected, currentNode} {
		if node != nil && cephnode.HasClient(node) && kubenode.IsReady(node) {
			return node.Name
		}
	}
	nodes, _ := c.nodes.List(everything) // Listing a cache cannot fail.
	others := slices.DeleteFunc(slices.Clone(nodes), func(node *corev1.Node) bool { return node.Name == current })
	return cmp.Or(cephnode.PickClient(others, rand.Text()), cephnode.PickClient(nodes, current))
}

// volumeBeingFilled returns the volume of the PVC's current attempt, or nil if the node has not created it yet.
func (c *controller) volumeBeingFilled(key string) *csi.Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attemptsByClaim[key].filling
}

func describeRestore(r *sitebackup.Restore) string {
	text := fmt.Sprintf("the restore from backup set %s (%s)", r.Set, r.Phase)
	if r.Error != "" {
		return text + ": " + r.Error
	}
	return text + ": see `controld backup status`"
}
