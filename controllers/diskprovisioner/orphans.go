package diskprovisioner

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
)

// An orphan is a volume on a node's disk that no PV refers to. It appears when a response was lost, the leader changed,
// a user deleted the PV, or the cluster was restored from a backup that is older than the volume.
// docs/decisions/0015-strays-get-an-object.md explains how orphans are handled.

const (
	// orphanGracePeriod is how long a volume must be without a PV before the controller acts on it.
	orphanGracePeriod = 15 * time.Minute
	// orphanScanInterval is the time between two scans of a node.
	orphanScanInterval = 5 * time.Minute
	// orphanFoundOnNodeLabel is the label on the PVs of orphans. Its value is the node's name.
	orphanFoundOnNodeLabel = disks.Driver + "/found"
	// maxOrphanPVs limits how many PVs one node's reports can cause to be created.
	maxOrphanPVs = 1000
)

// nodeOrphans records when a node was last scanned, and when each of its orphans was first seen, by handle.
type nodeOrphans struct {
	lastScan          time.Time
	firstSeenByHandle map[string]time.Time
}

// scanOrphans finds a node's volumes that have no PV, and handles those whose grace period has passed. It also takes
// the volumes that have one out of the trash.
func (c *controller) scanOrphans(ctx context.Context, node *corev1.Node) error {
	c.mu.Lock()
	previous, ok := c.orphansByNode[node.Name]
	c.mu.Unlock()
	if ok && c.clock.Since(previous.lastScan) < orphanScanInterval {
		return nil
	}
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	all, err := c.nodeClient.Volumes(callCtx, node.Name)
	if status.Code(err) == codes.Unimplemented {
		return nil // The node runs kubelet, or is gone.
	}
	if err != nil {
		return err
	}
	if err := c.undeleteWantedVolumes(ctx, node.Name, all); err != nil {
		return err
	}
	known := map[string]bool{}
	for _, v := range append(slices.Clone(c.volumesByNode.Get(node.Name)), c.volumesByNode.Get("")...) {
		known[v.Spec.CSI.VolumeHandle] = true
	}
	current := nodeOrphans{lastScan: c.clock.Now(), firstSeenByHandle: map[string]time.Time{}}
	var due []disks.VolumeInfo
	for _, v := range all {
		if _, _, err := disks.ParseHandle(v.Handle); err != nil || v.Size <= 0 || known[v.Handle] {
			continue
		}
		since, seen := previous.firstSeenByHandle[v.Handle]
		if !seen {
			since = current.lastScan
		}
		current.firstSeenByHandle[v.Handle] = since
		if c.clock.Since(since) >= orphanGracePeriod {
			due = append(due, v)
		}
	}
	c.mu.Lock()
	c.orphansByNode[node.Name] = current
	c.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	return c.handleOrphans(ctx, node, due)
}

// handleOrphans deletes orphans that are empty and superseded, and creates a PV for the others. It reads from the API
// server because the caches may be stale.
func (c *controller) handleOrphans(ctx context.Context, node *corev1.Node, due []disks.VolumeInfo) error {
	// List PVCs first: a PVC that is bound meanwhile is then seen either unbound or together with its PV.
	claims, err := c.client.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list claims: %w", err)
	}
	volumes, err := c.client.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list volumes: %w", err)
	}
	if claims.Continue != "" || volumes.Continue != "" {
		return errors.New("the API server returned an incomplete list of PVCs or PVs")
	}
	cluster, err := c.clusterID(ctx)
	if err != nil {
		return err
	}
	found, taken := 0, map[string]bool{}
	for _, v := range volumes.Items {
		taken[v.Name] = true
		if v.Labels[orphanFoundOnNodeLabel] == node.Name {
			found++
		}
	}
	var errs []error // one failing volume must not block the others
	for _, v := range due {
		switch classifyOrphan(v, node.Name, cluster, volumes.Items, claims.Items) {
		case orphanHasOrAwaitsPV:
			continue
		case orphanSuperseded:
			gone, err := c.deleteVolumeIfNeverUsed(ctx, node.Name, v.Handle)
			if err != nil {
				errs = append(errs, fmt.Errorf("delete orphaned volume %s on node %s: %w", v.Handle, node.Name, err))
			}
			if err != nil || gone {
				continue
			}
		case orphanMayHoldData:
		}
		if found++; found > maxOrphanPVs {
			c.events.Record(node, corev1.EventTypeWarning, "VolumesFound", fmt.Sprintf("the node has more than %d volumes without a PersistentVolume: the rest are not listed", maxOrphanPVs))
			continue
		}
		object := c.orphanPV(v, node.Name, taken)
		created, err := c.client.CoreV1().PersistentVolumes().Create(ctx, object, metav1.CreateOptions{})
		switch {
		case err == nil:
			taken[created.Name] = true
			c.events.Record(created, corev1.EventTypeWarning, "VolumeFound", fmt.Sprintf(orphanFoundMessage, describeLocation(node.Name)))
		case !apierrors.IsAlreadyExists(err):
			errs = append(errs, fmt.Errorf("create a PV for volume %s on node %s: %w", v.Handle, node.Name, err))
		}
	}
	return errors.Join(errs...)
}

const orphanFoundMessage = "the volume was found on %s and may hold data that this cluster has no record of. It is kept until you set its reclaim policy to Delete; " +
	"to use it again, remove uid from its claimRef and name it in a PVC's spec.volumeName"

// deleteVolumeIfNeverUsed asks a node to delete a volume. It returns false if the node reports that the volume may have been
// written to. The node checks at the time of the deletion, because its earlier listing may be stale.
func (c *controller) deleteVolumeIfNeverUsed(ctx context.Context, node, handle string) (gone bool, err error) {
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	err = c.nodeClient.Call(callCtx, node, disks.DeleteUntouched, &csi.DeleteVolumeRequest{VolumeId: handle}, &csi.DeleteVolumeResponse{})
	switch status.Code(err) {
	case codes.OK, codes.NotFound:
		c.queue.AddAfter(nodeKeyPrefix+node, poolRefreshDebounce)
		return true, nil
	case codes.AlreadyExists:
		return false, nil
	}
	return false, err
}

// orphanKind classifies an orphan.
type orphanKind int

const (
	orphanMayHoldData   orphanKind = iota // it may hold user data
	orphanHasOrAwaitsPV                   // it has a PV, or may still get one
	orphanSuperseded                      // it is empty, and the PVC that it was created for has another volume, or is gone during a restore
)

// classifyOrphan classifies a volume on a node, given all PVs and PVCs of the cluster.
func classifyOrphan(v disks.VolumeInfo, node, cluster string, volumes []corev1.PersistentVolume, claims []corev1.PersistentVolumeClaim) orphanKind {
	for i := range volumes {
		if pv := &volumes[i]; isOwnVolume(pv) && pv.Spec.CSI.VolumeHandle == v.Handle && (nodeNameForPV(pv) == node || nodeNameForPV(pv) == "") {
			return orphanHasOrAwaitsPV
		}
	}
	_, name, _ := strings.Cut(v.Handle, "/")
	i := slices.IndexFunc(claims, func(claim corev1.PersistentVolumeClaim) bool {
		first := "pvc-" + string(claim.UID)
		return name == first || strings.HasPrefix(name, first+"-")
	})
	switch {
	case i < 0 && v.Restoring && cluster != "" && v.Owner.Cluster == cluster:
		return orphanSuperseded // it has only a part of a backup
	case i < 0:
		// The PVC was deleted, or is newer than the backup that the cluster was restored from. In that case a newer
		// backup, or the other side of a split brain, may still have it.
		return orphanMayHoldData
	case claims[i].Spec.VolumeName == "":
		return orphanHasOrAwaitsPV // the PVC may still get this volume
	case v.Blank && cluster != "" && v.Owner.Cluster == cluster && hasOtherVolume(&claims[i], v.Handle, volumes):
		return orphanSuperseded
	}
	return orphanMayHoldData
}

// hasOtherVolume reports whether a PVC is bound to a volume with a different handle. A PV with the same handle on
// another node may be this very volume, if its host was renamed.
func hasOtherVolume(claim *corev1.PersistentVolumeClaim, handle string, volumes []corev1.PersistentVolume) bool {
	return slices.ContainsFunc(volumes, func(pv corev1.PersistentVolume) bool {
		return pv.Name == claim.Spec.VolumeName && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID == claim.UID && (!isOwnVolume(&pv) || pv.Spec.CSI.VolumeHandle != handle)
	})
}

// clusterID returns an identifier of this cluster that survives a restore.
func (c *controller) clusterID(ctx context.Context) (string, error) {
	c.mu.Lock()
	id := c.clusterUID
	c.mu.Unlock()
	if id != "" {
		return id, nil
	}
	ns, err := c.client.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read namespace %s: %w", metav1.NamespaceSystem, err)
	}
	c.mu.Lock()
	c.clusterUID = string(ns.UID)
	c.mu.Unlock()
	return string(ns.UID), nil
}

// orphanPV builds the PV for an orphan. The PV is Released, as if its PVC had been deleted, and has the Retain policy.
func (c *controller) orphanPV(v disks.VolumeInfo, node string, taken map[string]bool) *corev1.PersistentVolume {
	poolName, name, _ := strings.Cut(v.Handle, "/")
	if len(validation.IsDNS1123Subdomain(name)) > 0 || taken[name] {
		name = fmt.Sprintf("found-%x", sha256.Sum256([]byte(node+"/"+v.Handle)))[:38]
	}
	namespace, claimed, _ := strings.Cut(v.Owner.Claim, "/")
	if len(validation.IsDNS1123Label(namespace)) > 0 || len(validation.IsDNS1123Subdomain(claimed)) > 0 { // the node's report is untrusted
		namespace, claimed = metav1.NamespaceDefault, name
	}
	mode := corev1.PersistentVolumeFilesystem
	if v.FSType == "" {
		mode = corev1.PersistentVolumeBlock
	}
	a := claimState{
		claim: &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: claimed, UID: types.UID(placeholderClaimUID)},
			Spec: corev1.PersistentVolumeClaimSpec{AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, VolumeMode: &mode,
				Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(v.Size, resource.BinarySI)}}},
		},
		class: &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: c.storageClassForPool(driverAt(node), poolName)}, ReclaimPolicy: ptr.To(corev1.PersistentVolumeReclaimRetain)},
	}
	if node == cephLocation && poolName == cephapi.Shared {
		a.claim.Spec.AccessModes = append(a.claim.Spec.AccessModes, corev1.ReadWriteMany)
	}
	object := persistentVolume(a, node, &csi.Volume{VolumeId: v.Handle, CapacityBytes: v.Size})
	object.Name, object.Labels, object.Spec.CSI.FSType = name, map[string]string{orphanFoundOnNodeLabel: node}, v.FSType
	return object
}

// storageClassForPool returns the StorageClass for a pool's volumes. It prefers the class that this controller creates for the
// pool.
func (c *controller) storageClassForPool(driver, poolName string) string {
	own := "local-" + poolName
	if driver == cephapi.Driver {
		own = poolName
	} else if poolName == disks.DefaultPool {
		own = "local"
	}
	classes, err := c.classes.List(everything)
	if err != nil {
		return own // listing a cache cannot fail
	}
	var names []string
	for _, class := range classes {
		if class.Provisioner == driver && poolNameForClass(class) == poolName {
			names = append(names, class.Name)
		}
	}
	if len(names) == 0 || slices.Contains(names, own) {
		return own
	}
	return cmp.Or(slices.Min(names), own)
}
