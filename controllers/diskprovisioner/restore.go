package diskprovisioner

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/cephnode"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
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
	return c.restorer.Fill(a.claim, restoreclaim.Volume{
		Driver: driverAt(location), Node: node, Handle: created.GetVolumeId(), Bytes: created.GetCapacityBytes(),
	})
}

// fileSystemForRestore returns the file system to request for a restored volume, or "" for the node's default. A class that
// names none keeps the old one where possible, because they differ in their limits for files, links and attributes.
func (c *controller) fileSystemForRestore(ctx context.Context, a claimState, node string) (string, error) {
	if fsType := a.class.Parameters[disks.ParameterFSType]; fsType != "" {
		return fsType, nil
	}
	saved := a.restore.Source.Footprint.FSType
	optionsMayDiffer := len(a.class.MountOptions) > 0 && a.class.Name != a.restore.Source.StorageClass
	if saved == "" || optionsMayDiffer || a.class.Parameters["fstype"] != "" {
		return "", nil
	}
	if node == cephLocation {
		if poolNameForClass(a.class) == cephapi.Shared || saved == "btrfs" {
			return "", nil
		}
		return saved, nil
	}
	ctx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	pools, err := c.nodeClient.Pools(ctx, node)
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(pools, func(p disks.Pool) bool {
		return p.Name == poolNameForClass(a.class) && slices.Contains(p.FSTypes, saved)
	}) {
		return "", nil
	}
	return saved, nil
}

// volumeBytes returns the size of the volume to create for a PVC.
func (a claimState) volumeBytes() int64 {
	requested := a.claim.Spec.Resources.Requests.Storage().Value()
	if a.restore == nil {
		return requested
	}
	fsType := cmp.Or(a.restoreFSType, a.class.Parameters[disks.ParameterFSType], disks.FileSystems[0])
	if isCephClass(a.class) && poolNameForClass(a.class) == cephapi.Shared { // Its quota counts neither blocks nor inodes.
		fsType = ""
	}
	return max(requested, a.restore.VolumeBytes(fsType))
}

// noteIfUnfilled records that the volume of a restore does not have all its data yet. No pod can use it then, until this
// leader creates its PV. It asks before the first job, and during a job, because LVM knows only once the job has begun.
func (c *controller) noteIfUnfilled(ctx context.Context, key string, a claimState, node string, created *csi.Volume) {
	c.mu.Lock()
	attempt := c.attemptsByClaim[key]
	c.mu.Unlock()
	if attempt.wasUnfilled || attempt.filling != nil && a.restore.Phase != sitebackup.PhaseRunning {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	volumes, _ := c.nodeClient.Volumes(ctx, node) // Without the answer, a volume that has data is kept.
	c.setUnfilled(key, slices.ContainsFunc(volumes, func(v disks.VolumeInfo) bool { return v.Handle == created.GetVolumeId() && v.Blank }))
}

func (c *controller) setUnfilled(key string, wasUnfilled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	attempt := c.attemptsByClaim[key]
	attempt.wasUnfilled = wasUnfilled
	c.attemptsByClaim[key] = attempt
}

// adoptRestore remembers the volume that an earlier leader may have created for a PVC that is being deleted.
func (c *controller) adoptRestore(claim *corev1.PersistentVolumeClaim) {
	if restoreclaim.Token(claim) == "" || claim.Spec.VolumeName != "" {
		return
	}
	class, err := c.classes.Get(volume.GetPersistentVolumeClaimClass(claim))
	if err != nil || !isOwnDriver(class.Provisioner) {
		return
	}
	node := claim.Annotations[volume.AnnSelectedNode]
	if isCephClass(class) {
		node = cephLocation
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if key := claim.Namespace + "/" + claim.Name; node != "" && c.attemptsByClaim[key].claim == nil {
		c.attemptsByClaim[key] = provisionAttempt{claim: claim, class: class, node: node, startedAt: c.clock.Now()}
	}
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

// volumeBeingFilled returns the volume of the PVC's current attempt, or nil if the node has not created it yet, or if the
// restore has changed its size since.
func (c *controller) volumeBeingFilled(key string, restore *sitebackup.Restore) *csi.Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	filling := c.attemptsByClaim[key].filling
	if restore != nil && filling.GetCapacityBytes() < restore.SizeBytes {
		return nil
	}
	return filling
}

func describeRestore(r *sitebackup.Restore) string {
	text := fmt.Sprintf("the restore from backup set %s (%s)", r.Set, r.Phase)
	if r.Error != "" {
		return text + ": " + r.Error
	}
	return text + ": see `controld backup status`"
}
