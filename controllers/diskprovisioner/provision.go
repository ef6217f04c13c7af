package diskprovisioner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

const (
	// nodeRequestTimeout limits one request to a node. The node may continue after the timeout, and the next request with the
	// same name then finds the result.
	nodeRequestTimeout = 30 * time.Second
	// unresponsiveNodeTimeout is how long a Ready node may fail to respond before another node is tried.
	unresponsiveNodeTimeout = time.Minute
	// recheckInterval is the retry delay for conditions that only an operator or a deletion can change.
	recheckInterval = time.Minute
)

// provision performs the next provisioning step for a PVC.
func (c *controller) provision(ctx context.Context, key string, claim *corev1.PersistentVolumeClaim) (time.Duration, error) {
	a, err := c.readClaimState(ctx, claim)
	var sourceErr sourceError
	if errors.As(err, &sourceErr) {
		c.recordEvent(claim, corev1.EventTypeWarning, "ProvisioningFailed", sourceErr.Error())
		return 5 * time.Second, nil
	}
	if err != nil {
		return 0, err
	}
	s := decideProvisionStep(a)
	switch s.action {
	case actionReject, actionWait:
		c.recordEvent(claim, corev1.EventTypeWarning, "ProvisioningFailed", s.reason)
		if s.action == actionWait && a.restore != nil {
			return 5 * restorePollInterval, nil
		}
		if s.action == actionWait {
			return recheckInterval, nil
		}
	case actionSelectNode:
		return 0, c.selectNode(ctx, claim, s.node, false)
	case actionNewAttempt:
		return 0, c.selectNode(ctx, claim, "", true)
	case actionReschedule:
		return 0, c.reschedule(ctx, key, a, s.reason)
	case actionCreate:
		return c.createVolumeAndPV(ctx, key, a, s.node)
	case actionNone:
		c.forgetAttempt(key)
		if why := c.explainNoSpace(a); why != "" {
			c.recordEvent(claim, corev1.EventTypeWarning, "ProvisioningFailed", why)
			return recheckInterval, nil
		}
	}
	return 0, nil
}

// readClaimState collects the input of decideProvisionStep for a PVC.
func (c *controller) readClaimState(ctx context.Context, claim *corev1.PersistentVolumeClaim) (a claimState, err error) {
	a.claim, a.freeSpace = claim, func() []nodeSpace { return c.freeSpacePerNode(a.class, claim) }
	if a.class, err = c.classes.Get(volume.GetPersistentVolumeClaimClass(claim)); apierrors.IsNotFound(err) {
		a.class = nil
	} else if err != nil {
		return a, err
	}
	if !shouldProvision(claim, a.class) {
		return a, nil
	}
	if a.pv, err = c.volumes.Get(volumeName(claim)); apierrors.IsNotFound(err) {
		a.pv = nil
	} else if err != nil {
		return a, err
	}
	if a.source, err = c.resolveDataSource(ctx, claim, a.class.Provisioner); err != nil {
		return a, err
	}
	if a.pv == nil {
		if a.restore, err = c.findRestore(claim); err != nil {
			return a, err
		}
	}
	if name := claim.Annotations[volume.AnnSelectedNode]; name != "" {
		if a.selectedNode, err = c.nodes.Get(name); apierrors.IsNotFound(err) {
			a.selectedNode = nil
		} else if err != nil {
			return a, err
		}
	}
	return a, nil
}

// createVolumeAndPV asks a node to create the PVC's volume, and then creates the PV.
func (c *controller) createVolumeAndPV(ctx context.Context, key string, a claimState, node string) (time.Duration, error) {
	since, fresh, written := c.startProvisionAttempt(key, a.claim, a.class, node)
	if written {
		return time.Second, nil // wait until the PV appears in the cache
	}
	if created := c.volumeBeingFilled(key, a.restore); created != nil {
		return c.createPV(ctx, key, a, node, created)
	}
	if a.restore != nil {
		var err error
		if a.restoreFSType, err = c.fileSystemForRestore(ctx, a, node); err != nil {
			c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", errorMessage(err)+"; retrying")
			return 0, runtime.Silent(fmt.Errorf("volume of claim %s: %w", key, err))
		}
	}
	if fresh {
		c.recordEvent(a.claim, corev1.EventTypeNormal, "Provisioning", fmt.Sprintf("%s is provisioning %s in its pool %s", describeLocation(node), disks.Bytes(a.volumeBytes()), poolNameForClass(a.class)))
	}
	cluster, err := c.clusterID(ctx)
	if err != nil {
		return 0, err
	}
	request, response := newCreateVolumeRequest(a, node, cluster), &csi.CreateVolumeResponse{}
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	err = c.nodeClient.Call(callCtx, node, "CreateVolume", request, response)
	if err == nil && response.GetVolume().GetVolumeId() == "" {
		err = fmt.Errorf("the response of node %s has no volume ID", node)
	}
	if size, want := response.GetVolume().GetCapacityBytes(), request.CapacityRange.RequiredBytes; err == nil && size != 0 && size < want {
		err = fmt.Errorf("node %s created a volume of %s, but %s was requested", node, disks.Bytes(size), disks.Bytes(want))
	}
	if a.restore != nil && status.Code(err) == codes.AlreadyExists { // The restore has changed its size.
		handle := disks.Handle(poolNameForClass(a.class), request.Name)
		if gone, err := c.deleteVolumeIfNeverUsed(ctx, node, handle); gone || err != nil {
			return restorePollInterval, runtime.Silent(err)
		}
	}
	switch {
	case err == nil:
	case isDriverRefusal(err):
		c.forgetAttempt(key)
		return c.handleCreateVolumeRefusal(ctx, a, node, err)
	case c.clock.Since(since) < unresponsiveNodeTimeout || a.source != nil || a.restore != nil || node == cephLocation:
		if status.Code(err) != codes.Aborted { // Aborted means that the creation is in progress
			c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", errorMessage(err)+"; retrying")
		}
		return 0, runtime.Silent(fmt.Errorf("volume of claim %s: %w", key, err))
	default:
		return 0, c.reschedule(ctx, key, a, errorMessage(err))
	}
	return c.createPV(ctx, key, a, node, response.GetVolume())
}

// createPV creates the PV of a new volume once the volume has its data.
func (c *controller) createPV(ctx context.Context, key string, a claimState, node string, created *csi.Volume) (time.Duration, error) {
	if a.restore != nil {
		c.noteIfUnfilled(ctx, key, a, node, created)
		if !c.fill(key, a, node, created) {
			return restorePollInterval, nil
		}
		c.setUnfilled(key, false) // The PV may exist from now on, even if the request fails.
	}
	v := persistentVolume(a, node, created)
	_, err := c.client.CoreV1().PersistentVolumes().Create(ctx, v, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return 0, fmt.Errorf("write volume %s of claim %s: %w", v.Name, key, err)
	}
	if err != nil {
		// The PV exists already, possibly as a placeholder. The next reconcile finds it in the cache.
		return time.Second, nil
	}
	c.markAttemptPVCreated(key)
	c.recordEvent(a.claim, corev1.EventTypeNormal, "ProvisioningSucceeded", fmt.Sprintf("volume %s is on %s, in its pool %s", v.Name, describeLocation(node), poolNameForClass(a.class)))
	c.mentionTrashedVolume(a.claim)
	c.queue.Add(nodeKeyPrefix + node) // the scheduler stops counting the claim once it is bound
	return 0, nil
}

// handleCreateVolumeRefusal handles a node's refusal to create the volume. An earlier request, possibly from another leader, may
// have created one there, so the next attempt uses a new name to keep the two apart.
func (c *controller) handleCreateVolumeRefusal(ctx context.Context, a claimState, node string, err error) (time.Duration, error) {
	message := errorMessage(err)
	if a.restore != nil && a.volumeBytes() > a.restore.Source.CapacityBytes {
		message += fmt.Sprintf("; the restore asks for %s instead of the old %s: to choose a size, run %s",
			disks.Bytes(a.volumeBytes()), disks.Bytes(a.restore.Source.CapacityBytes), a.restore.CommandWithSize())
	}
	c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", message)
	if isInvalidRequest(err) || a.source != nil || node == cephLocation {
		return recheckInterval, nil
	}
	c.startBackoff(a.claim, node)
	// Publish the exact capacity, so that the scheduler does not select this node again.
	if err := c.refreshPools(ctx, node, true); err != nil {
		return 0, runtime.Silent(err)
	}
	return 0, c.selectNode(ctx, a.claim, "", true)
}

// reschedule clears the selected node of a PVC, and schedules the deletion of any volume that the node may have
// created.
func (c *controller) reschedule(ctx context.Context, key string, a claimState, why string) error {
	node := a.claim.Annotations[volume.AnnSelectedNode]
	c.recordEvent(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", why+"; selecting another node")
	if a.selectedNode != nil {
		if err := c.createPlaceholderPV(ctx, a.claim, a.class, node, placeholderClaimUID); err != nil {
			return err
		}
	}
	if err := c.selectNode(ctx, a.claim, "", true); err != nil {
		return err
	}
	c.forgetAttempt(key)
	return nil
}

// createPlaceholderPV creates a PV without a PVC for a volume that a node may have created, so that the volume is deleted
// as soon as the node responds.
func (c *controller) createPlaceholderPV(ctx context.Context, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass, node string, uid types.UID) error {
	v := persistentVolume(claimState{claim: claim, class: class}, node, &csi.Volume{VolumeId: disks.Handle(poolNameForClass(class), volumeName(claim))})
	v.Spec.ClaimRef.UID = uid
	v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	if _, err := c.client.CoreV1().PersistentVolumes().Create(ctx, v, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create a placeholder PV for the possible leftover volume of PVC %s/%s on node %s: %w", claim.Namespace, claim.Name, node, err)
	}
	return nil
}

// selectNode sets the PVC's selected node, or clears it if node is "". If newAttempt is true, it also increments the
// attempt counter.
func (c *controller) selectNode(ctx context.Context, claim *corev1.PersistentVolumeClaim, node string, newAttempt bool) error {
	next := claim.DeepCopy()
	if node == "" {
		delete(next.Annotations, volume.AnnSelectedNode)
	} else {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, volume.AnnSelectedNode, node)
	}
	if newAttempt {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, attemptCountAnnotation, nextAttemptNumber(claim))
	}
	_, err := c.client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, next, metav1.UpdateOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("select a node for claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return nil
}

// reservedParameterPrefix begins the StorageClass parameters that are for the provisioner and are not passed to the
// driver.
const reservedParameterPrefix = "csi.storage.k8s.io/"

func newCreateVolumeRequest(a claimState, node, cluster string) *csi.CreateVolumeRequest {
	fsType := cmp.Or(a.restoreFSType, a.class.Parameters[disks.ParameterFSType])
	r := &csi.CreateVolumeRequest{
		Name:               volumeName(a.claim),
		CapacityRange:      &csi.CapacityRange{RequiredBytes: a.claim.Spec.Resources.Requests.Storage().Value(), LimitBytes: a.claim.Spec.Resources.Limits.Storage().Value()},
		VolumeCapabilities: []*csi.VolumeCapability{csiVolumeCapability(a.claim.Spec.VolumeMode, fsType, a.class.MountOptions)},
		Parameters:         map[string]string{},
		AccessibilityRequirements: &csi.TopologyRequirement{
			Requisite: []*csi.Topology{{Segments: map[string]string{disks.TopologyKey: node}}},
			Preferred: []*csi.Topology{{Segments: map[string]string{disks.TopologyKey: node}}},
		},
	}
	for k, v := range a.class.Parameters {
		if !strings.HasPrefix(k, reservedParameterPrefix) {
			r.Parameters[k] = v
		}
	}
	r.Parameters[disks.ParameterPool] = poolNameForClass(a.class) // must match the pool in createPlaceholderPV
	r.Parameters[disks.ParameterCluster], r.Parameters[disks.ParameterNamespace], r.Parameters[disks.ParameterClaim] = cluster, a.claim.Namespace, a.claim.Name
	switch {
	case a.restore != nil:
		r.CapacityRange = &csi.CapacityRange{RequiredBytes: a.volumeBytes()}
	case a.source == nil:
	case a.source.snapshotHandle != "":
		r.VolumeContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: a.source.snapshotHandle}}}
	default:
		r.VolumeContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: a.source.volumeHandle}}}
	}
	return r
}

func csiVolumeCapability(mode *corev1.PersistentVolumeMode, fsType string, options []string) *csi.VolumeCapability {
	k := &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}}
	if ptr.Deref(mode, corev1.PersistentVolumeFilesystem) == corev1.PersistentVolumeBlock {
		k.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
	} else {
		k.AccessType = &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: fsType, MountFlags: options}}
	}
	return k
}

// persistentVolume builds the PV for a volume that a node created. Its node affinity is the node that was called,
// regardless of the topology in the response.
func persistentVolume(a claimState, node string, created *csi.Volume) *corev1.PersistentVolume {
	size := created.GetCapacityBytes()
	if size == 0 {
		size = a.claim.Spec.Resources.Requests.Storage().Value()
	}
	v := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name:        volumeName(a.claim),
			Annotations: map[string]string{volume.AnnDynamicallyProvisioned: driverAt(node)},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(size, resource.BinarySI)},
			AccessModes: a.claim.Spec.AccessModes,
			ClaimRef: &corev1.ObjectReference{
				APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: a.claim.Namespace, Name: a.claim.Name, UID: a.claim.UID, ResourceVersion: a.claim.ResourceVersion,
			},
			PersistentVolumeReclaimPolicy: ptr.Deref(a.class.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete),
			StorageClassName:              a.class.Name,
			MountOptions:                  a.class.MountOptions,
			VolumeMode:                    a.claim.Spec.VolumeMode,
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{
				Driver: driverAt(node), VolumeHandle: created.GetVolumeId(), VolumeAttributes: created.GetVolumeContext(),
			}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{affinityFor(node)},
			}}}},
		},
	}
	if ptr.Deref(a.claim.Spec.VolumeMode, corev1.PersistentVolumeFilesystem) == corev1.PersistentVolumeFilesystem {
		v.Spec.CSI.FSType = a.class.Parameters[disks.ParameterFSType]
	}
	if a.class.Annotations[disks.EraseAnnotation] == "true" {
		v.Annotations[classErasedAnnotation] = "true"
	}
	if isEphemeral(a.claim) {
		v.Annotations[disks.EraseAnnotation] = "true"
	}
	setClaimMetadata(v, metadataOf(a.claim))
	if v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		v.Finalizers = []string{finalizer}
	}
	return v
}
