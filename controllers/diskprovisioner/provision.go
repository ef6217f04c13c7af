package diskprovisioner

import (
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
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/disks"
)

const (
	// answerIn is how long a node has for one request. It may go on by itself: the next
	// request of the same name finds what it made.
	answerIn = 30 * time.Second
	// patience is for a node that is ready and gives no answer, before another one is asked.
	patience = time.Minute
	// later is when to look again at what only a person or a deletion changes.
	later = time.Minute
)

// provision brings a claim one step closer to its volume.
func (c *controller) provision(ctx context.Context, key string, claim *corev1.PersistentVolumeClaim) (time.Duration, error) {
	a, err := c.surroundings(ctx, claim)
	var missing errMissing
	if errors.As(err, &missing) {
		c.tell(claim, corev1.EventTypeWarning, "ProvisioningFailed", missing.Error())
		return 5 * time.Second, nil
	}
	if err != nil {
		return 0, err
	}
	s := decide(a)
	switch s.do {
	case refuse, wait:
		c.tell(claim, corev1.EventTypeWarning, "ProvisioningFailed", s.why)
		if s.do == wait {
			return later, nil
		}
	case choose:
		return 0, c.selectNode(ctx, claim, s.node, false)
	case again:
		return 0, c.selectNode(ctx, claim, "", true)
	case leave:
		return 0, c.leaveNode(ctx, key, a, s.why)
	case create:
		return c.create(ctx, key, a, s.node)
	case idle:
		c.forgetAttempt(key)
		if why := c.crowded(a); why != "" {
			c.tell(claim, corev1.EventTypeWarning, "ProvisioningFailed", why)
			return later, nil
		}
	}
	return 0, nil
}

// surroundings reads what a decision about the claim rests on.
func (c *controller) surroundings(ctx context.Context, claim *corev1.PersistentVolumeClaim) (a asked, err error) {
	a.claim, a.rooms = claim, func() []room { return c.rooms(a.class, claim) }
	if a.class, err = c.classes.Get(volume.GetPersistentVolumeClaimClass(claim)); apierrors.IsNotFound(err) {
		a.class = nil
	} else if err != nil {
		return a, err
	}
	if !ours(claim, a.class) {
		return a, nil
	}
	if a.made, err = c.volumes.Get(volumeName(claim)); apierrors.IsNotFound(err) {
		a.made = nil
	} else if err != nil {
		return a, err
	}
	if a.copied, err = c.origin(ctx, claim); err != nil {
		return a, err
	}
	if name := claim.Annotations[volume.AnnSelectedNode]; name != "" {
		if a.selected, err = c.nodes.Get(name); apierrors.IsNotFound(err) {
			a.selected = nil
		} else if err != nil {
			return a, err
		}
	}
	return a, nil
}

// create has a node make the claim's volume, and writes down what it made.
func (c *controller) create(ctx context.Context, key string, a asked, node string) (time.Duration, error) {
	since, fresh, written := c.openAttempt(key, a.claim, a.class, node)
	if written {
		return time.Second, nil // the cache will show its object
	}
	if fresh {
		c.tell(a.claim, corev1.EventTypeNormal, "Provisioning", fmt.Sprintf("node %s makes %s in its pool %s", node, disks.Bytes(a.claim.Spec.Resources.Requests.Storage().Value()), pool(a.class)))
	}
	cluster, err := c.cluster(ctx)
	if err != nil {
		return 0, err
	}
	request, answer := createRequest(a, node, cluster), &csi.CreateVolumeResponse{}
	asking, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	err = c.disks.Call(asking, node, "CreateVolume", request, answer)
	if err == nil && answer.GetVolume().GetVolumeId() == "" {
		err = fmt.Errorf("node %s names no volume in its answer", node)
	}
	if has, want := answer.GetVolume().GetCapacityBytes(), request.CapacityRange.RequiredBytes; err == nil && has != 0 && has < want {
		err = fmt.Errorf("node %s made a volume of %s where %s are asked for", node, disks.Bytes(has), disks.Bytes(want))
	}
	switch {
	case err == nil:
	case refused(err):
		c.forgetAttempt(key)
		return c.refusedBy(ctx, a, node, err)
	case c.clock.Since(since) < patience || a.copied != nil:
		if status.Code(err) != codes.Aborted { // it is being made
			c.tell(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", text(err)+"; it is asked again")
		}
		return 0, runtime.Silent(fmt.Errorf("volume of claim %s: %w", key, err))
	default:
		return 0, c.leaveNode(ctx, key, a, text(err))
	}
	v := persistentVolume(a, node, answer.GetVolume())
	_, err = c.client.CoreV1().PersistentVolumes().Create(ctx, v, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return 0, fmt.Errorf("write volume %s of claim %s: %w", v.Name, key, err)
	}
	if err != nil {
		// Made before, or left behind before: the cache will say.
		return time.Second, nil
	}
	c.closeAttempt(key)
	c.tell(a.claim, corev1.EventTypeNormal, "ProvisioningSucceeded", fmt.Sprintf("volume %s is on node %s, in its pool %s", v.Name, node, pool(a.class)))
	c.queue.Add(nodeKey + node) // the scheduler stops counting the claim once it is bound
	return 0, nil
}

// refusedBy acts on a node's word that it will not make the volume. It may have been asked before, also by another leader, and
// have made one then: the next node's has another name, so that the two are told apart.
func (c *controller) refusedBy(ctx context.Context, a asked, node string, err error) (time.Duration, error) {
	c.tell(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", text(err))
	if hopeless(err) || a.copied != nil {
		return later, nil
	}
	c.shun(a.claim, node)
	// The scheduler shall know better than to select it again.
	if err := c.measure(ctx, node, true); err != nil {
		return 0, runtime.Silent(err)
	}
	return 0, c.selectNode(ctx, a.claim, "", true)
}

// leaveNode has another node selected for a claim, and leaves to its deletion what this one
// may have made.
func (c *controller) leaveNode(ctx context.Context, key string, a asked, why string) error {
	node := a.claim.Annotations[volume.AnnSelectedNode]
	c.tell(a.claim, corev1.EventTypeWarning, "ProvisioningFailed", why+"; another node is looked for")
	if a.selected != nil {
		if err := c.leaveBehind(ctx, a.claim, a.class, node); err != nil {
			return err
		}
	}
	if err := c.selectNode(ctx, a.claim, "", true); err != nil {
		return err
	}
	c.forgetAttempt(key)
	return nil
}

// leaveBehind makes a volume without a claim of what a node may have made for one, so that
// it is deleted as soon as the node answers.
func (c *controller) leaveBehind(ctx context.Context, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass, node string) error {
	v := persistentVolume(asked{claim: claim, class: class}, node, &csi.Volume{VolumeId: disks.Handle(pool(class), volumeName(claim))})
	v.Spec.ClaimRef.UID = nobody
	v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	if _, err := c.client.CoreV1().PersistentVolumes().Create(ctx, v, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("note what may be left of claim %s/%s on node %s: %w", claim.Namespace, claim.Name, node, err)
	}
	return nil
}

// selectNode writes the claim's node, "" for none, and whether a new attempt begins.
func (c *controller) selectNode(ctx context.Context, claim *corev1.PersistentVolumeClaim, node string, anew bool) error {
	next := claim.DeepCopy()
	if node == "" {
		delete(next.Annotations, volume.AnnSelectedNode)
	} else {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, volume.AnnSelectedNode, node)
	}
	if anew {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, attemptKey, nextAttempt(claim))
	}
	_, err := c.client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, next, metav1.UpdateOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("select a node for claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return nil
}

// ownParameters of a StorageClass are for its provisioner, not for the driver.
const ownParameters = "csi.storage.k8s.io/"

func createRequest(a asked, node, cluster string) *csi.CreateVolumeRequest {
	r := &csi.CreateVolumeRequest{
		Name:               volumeName(a.claim),
		CapacityRange:      &csi.CapacityRange{RequiredBytes: a.claim.Spec.Resources.Requests.Storage().Value(), LimitBytes: a.claim.Spec.Resources.Limits.Storage().Value()},
		VolumeCapabilities: []*csi.VolumeCapability{capability(a.claim.Spec.VolumeMode, a.class.Parameters[disks.ParameterFSType], a.class.MountOptions)},
		Parameters:         map[string]string{},
		AccessibilityRequirements: &csi.TopologyRequirement{
			Requisite: []*csi.Topology{{Segments: map[string]string{disks.TopologyKey: node}}},
			Preferred: []*csi.Topology{{Segments: map[string]string{disks.TopologyKey: node}}},
		},
	}
	for k, v := range a.class.Parameters {
		if !strings.HasPrefix(k, ownParameters) {
			r.Parameters[k] = v
		}
	}
	r.Parameters[disks.ParameterPool] = pool(a.class) // leaveBehind names it too
	r.Parameters[disks.ParameterCluster], r.Parameters[disks.ParameterNamespace], r.Parameters[disks.ParameterClaim] = cluster, a.claim.Namespace, a.claim.Name
	switch {
	case a.copied == nil:
	case a.copied.snapshot != "":
		r.VolumeContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: a.copied.snapshot}}}
	default:
		r.VolumeContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: a.copied.volume}}}
	}
	return r
}

func capability(mode *corev1.PersistentVolumeMode, fsType string, options []string) *csi.VolumeCapability {
	k := &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}}
	if ptr.Deref(mode, corev1.PersistentVolumeFilesystem) == corev1.PersistentVolumeBlock {
		k.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
	} else {
		k.AccessType = &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: fsType, MountFlags: options}}
	}
	return k
}

// persistentVolume is the object of what a node made for a claim. The node is the one that
// was asked, whatever it says itself.
func persistentVolume(a asked, node string, made *csi.Volume) *corev1.PersistentVolume {
	has := made.GetCapacityBytes()
	if has == 0 {
		has = a.claim.Spec.Resources.Requests.Storage().Value()
	}
	v := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name:        volumeName(a.claim),
			Annotations: map[string]string{volume.AnnDynamicallyProvisioned: disks.Driver},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(has, resource.BinarySI)},
			AccessModes: a.claim.Spec.AccessModes,
			ClaimRef: &corev1.ObjectReference{
				APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: a.claim.Namespace, Name: a.claim.Name, UID: a.claim.UID, ResourceVersion: a.claim.ResourceVersion,
			},
			PersistentVolumeReclaimPolicy: ptr.Deref(a.class.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete),
			StorageClassName:              a.class.Name,
			MountOptions:                  a.class.MountOptions,
			VolumeMode:                    a.claim.Spec.VolumeMode,
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{
				Driver: disks.Driver, VolumeHandle: made.GetVolumeId(), VolumeAttributes: made.GetVolumeContext(),
			}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}},
			}}}},
		},
	}
	if ptr.Deref(a.claim.Spec.VolumeMode, corev1.PersistentVolumeFilesystem) == corev1.PersistentVolumeFilesystem {
		v.Spec.CSI.FSType = a.class.Parameters[disks.ParameterFSType]
	}
	if v.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		v.Finalizers = []string{finalizer}
	}
	return v
}
