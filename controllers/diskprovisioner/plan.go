package diskprovisioner

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// attemptCountAnnotation is the PVC annotation that counts earlier attempts, each of which may have left a volume on a node.
	attemptCountAnnotation = restoreclaim.AttemptAnnotation
	// finalizer keeps a PV until its volume has been deleted from the disk. external-provisioner uses the same name.
	finalizer = "external-provisioner.volume.kubernetes.io/finalizer"
	// placeholderClaimUID is the claimRef UID of a volume that may have been left on a node. No PVC has this UID.
	placeholderClaimUID = "left-behind"
	// abandonedRestoreClaimUID takes its place if the volume holds nothing but data from a backup. It is deleted like any other.
	abandonedRestoreClaimUID = "abandoned-restore"
)

// volumeName returns the name of the current attempt's volume and PV.
func volumeName(claim *corev1.PersistentVolumeClaim) string { return restoreclaim.VolumeName(claim) }

func nextAttemptNumber(claim *corev1.PersistentVolumeClaim) string {
	n, _ := strconv.Atoi(claim.Annotations[attemptCountAnnotation]) // an invalid value counts as 0
	return strconv.Itoa(n + 1)
}

// dataSource is the volume or snapshot from which a new volume is copied.
type dataSource struct {
	node           string
	volumeHandle   string // volume handle; empty for a snapshot
	snapshotHandle string // snapshot handle; empty for a volume
	size           int64
	// requestedBytes is the request of the source's PVC, before the node rounded it up to size. It is 0 if unknown.
	requestedBytes int64
}

// nodeSpace is the size of the largest volume of a StorageClass that a node can create.
type nodeSpace struct {
	node      string
	freeBytes int64
	// recentlyRefusedClaim is true if the node recently refused the PVC, regardless of its free space.
	recentlyRefusedClaim bool
}

// claimState is the input of the decision about an unbound PVC.
type claimState struct {
	claim *corev1.PersistentVolumeClaim
	class *storagev1.StorageClass // nil if the class does not exist
	// pv is the PV of the current attempt, or nil if there is none yet.
	pv *corev1.PersistentVolume
	// source is the data to copy, or nil for an empty volume.
	source *dataSource
	// restore is set if the volume is filled from a backup set.
	restore *sitebackup.Restore
	// restoreFSType is the file system to request for a restore, once its node is known.
	restoreFSType string
	// selectedNode is the PVC's selected node, or nil if that node does not exist.
	selectedNode *corev1.Node
	// freeSpacePerNode returns the free space of the schedulable nodes. It iterates over all nodes.
	freeSpace func() []nodeSpace
}

// action is what to do next for a PVC.
type action int

const (
	actionNone       action = iota // do nothing until something changes
	actionReject                   // report why no node can provision the PVC
	actionWait                     // report the reason and retry later
	actionSelectNode               // set the selected node
	actionReschedule               // give up the selected node, so that another is selected
	actionNewAttempt               // clear the selected node and start again under a new volume name
	actionCreate
)

// provisionStep is an action, with its node or its reason.
type provisionStep struct {
	action action
	node   string
	reason string
}

// shouldProvision reports whether this controller has to provision a volume for the PVC.
func shouldProvision(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) bool {
	return claim.DeletionTimestamp == nil && claim.Spec.VolumeName == "" && class != nil && isOwnDriver(class.Provisioner)
}

func waitsForConsumer(class *storagev1.StorageClass) bool {
	return ptr.Deref(class.VolumeBindingMode, storagev1.VolumeBindingImmediate) == storagev1.VolumeBindingWaitForFirstConsumer
}

// decideProvisionStep returns the next provisioning step for a PVC.
func decideProvisionStep(a claimState) provisionStep {
	if !shouldProvision(a.claim, a.class) {
		return provisionStep{}
	}
	if a.pv != nil {
		if ref := a.pv.Spec.ClaimRef; ref != nil && ref.UID == placeholderClaimUID {
			return provisionStep{action: actionNewAttempt, reason: "the leftover volume on " + describeLocation(nodeNameForPV(a.pv)) + " is being deleted"}
		}
		return provisionStep{} // the PV is being bound
	}
	if usesPopulator(a.claim) && a.restore == nil {
		return provisionStep{}
	}
	if why := unsupportedReason(a.claim, a.class); why != "" {
		return provisionStep{action: actionReject, reason: why}
	}
	if isCephClass(a.class) {
		return decideCephStep(a)
	}
	selected := a.claim.Annotations[volume.AnnSelectedNode]
	if a.source != nil && selected != a.source.node {
		return provisionStep{action: actionSelectNode, node: a.source.node} // a copy can only be made on the source's node
	}
	if selected == "" {
		if waitsForConsumer(a.class) {
			return provisionStep{} // the scheduler selects the node
		}
		want := a.volumeBytes()
		freeSpace := a.freeSpace()
		if node := pickNode(want, freeSpace); node != "" {
			return provisionStep{action: actionSelectNode, node: node}
		}
		return provisionStep{action: actionWait, reason: noSpaceMessage(a.class, want, freeSpace)}
	}
	unavailable := ""
	switch {
	case a.selectedNode == nil:
		unavailable = "node " + selected + " is gone"
	case !kubenode.IsReady(a.selectedNode):
		unavailable = "node " + selected + " is not ready"
	default:
		return provisionStep{action: actionCreate, node: selected}
	}
	if a.source != nil {
		return provisionStep{action: actionWait, reason: unavailable + ", and the data source is on its disks"}
	}
	if a.restore != nil && a.selectedNode != nil { // The operator may have chosen the node, and no pod would select another.
		return provisionStep{action: actionWait, reason: unavailable + ": the restore continues when it is ready, or elsewhere if you delete the Node"}
	}
	return provisionStep{action: actionReschedule, node: selected, reason: unavailable}
}

// unsupportedReason returns why no node could provision the PVC, or "".
func unsupportedReason(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) string {
	if why := unsupportedAccessMode(claim, class); why != "" {
		return why
	}
	if claim.Spec.Selector != nil {
		return "a claim with a selector can only bind to an existing volume, because a new volume has no labels. Remove the selector"
	}
	if vac := ptr.Deref(claim.Spec.VolumeAttributesClassName, ""); vac != "" {
		return noAttributesMessage(class.Provisioner, vac)
	}
	return ""
}

// pickNode returns the node with the most free space, or "" if no node has enough.
func pickNode(want int64, freeSpace []nodeSpace) string {
	best := nodeSpace{freeBytes: want - 1}
	for _, r := range freeSpace {
		if !r.recentlyRefusedClaim && (r.freeBytes > best.freeBytes || r.freeBytes == best.freeBytes && r.node < best.node) {
			best = r
		}
	}
	return best.node
}

// maxNodesListed is how many nodes a message lists individually.
const maxNodesListed = 3

// noSpaceMessage describes how much space the nodes lack for a volume, starting with the node that lacks least.
func noSpaceMessage(class *storagev1.StorageClass, want int64, freeSpace []nodeSpace) string {
	text := fmt.Sprintf("no node has %s in its pool %s", disks.Bytes(want), poolNameForClass(class))
	if len(freeSpace) == 0 {
		return text + ": no node has a working pool of that name. Run `noded status` on a host to see the state of its pools"
	}
	freeSpace = slices.SortedFunc(slices.Values(freeSpace), func(a, b nodeSpace) int {
		return cmp.Or(cmp.Compare(b.freeBytes, a.freeBytes), cmp.Compare(a.node, b.node))
	})
	for i, r := range freeSpace[:min(len(freeSpace), maxNodesListed)] {
		text += []string{": ", ", "}[min(i, 1)] + r.node
		if r.freeBytes < want {
			text += fmt.Sprintf(" has %s, %s too little", disks.Bytes(r.freeBytes), disks.Bytes(want-r.freeBytes))
		} else {
			text += " refused it a moment ago"
		}
	}
	if more := len(freeSpace) - maxNodesListed; more > 0 {
		text += fmt.Sprintf(", %d others have less", more)
	}
	return text + "; " + disks.OvercommitHint
}

// poolNameForClass returns the name of the storage pool that a StorageClass uses.
func poolNameForClass(class *storagev1.StorageClass) string {
	return cmp.Or(class.Parameters[disks.ParameterPool], disks.DefaultPool)
}

// nodeNameForPV returns the node that a volume is on, cephLocation, or "".
func nodeNameForPV(v *corev1.PersistentVolume) string {
	if v.Spec.CSI != nil && v.Spec.CSI.Driver == cephapi.Driver {
		return cephLocation
	}
	if v.Spec.NodeAffinity == nil || v.Spec.NodeAffinity.Required == nil {
		return ""
	}
	for _, term := range v.Spec.NodeAffinity.Required.NodeSelectorTerms {
		for _, e := range term.MatchExpressions {
			if e.Key == disks.TopologyKey && e.Operator == corev1.NodeSelectorOpIn && len(e.Values) == 1 {
				return e.Values[0]
			}
		}
	}
	return ""
}

// volumeAction is what to do next for one of this driver's PVs.
type volumeAction int

const (
	volumeKeep            volumeAction = iota
	volumeAddFinalizer                 // the PV lacks the finalizer
	volumeRemoveFinalizer              // the PV has the finalizer, but its reclaim policy is not Delete
	volumeDelete                       // delete the volume from the disk, then delete the PV
	volumeUndeletable                  // the PV is due for deletion, but names no node
)

// decideVolumeAction returns the next action for a PV.
func decideVolumeAction(v *corev1.PersistentVolume) volumeAction {
	hasFinalizer, terminating := slices.Contains(v.Finalizers, finalizer), v.DeletionTimestamp != nil
	if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
		if hasFinalizer {
			return volumeRemoveFinalizer
		}
		return volumeKeep
	}
	switch {
	case terminating && !hasFinalizer, v.Status.Phase == corev1.VolumeBound && terminating:
		return volumeKeep // the volume is already deleted, or its PVC has to be deleted first
	case v.Status.Phase == corev1.VolumeReleased && v.Spec.ClaimRef != nil && v.Spec.ClaimRef.UID != "", terminating: // a Released PV without a claim is about to become Available
		if nodeNameForPV(v) == "" {
			return volumeUndeletable
		}
		return volumeDelete
	case !hasFinalizer && v.Status.Phase == corev1.VolumeBound:
		return volumeAddFinalizer
	}
	return volumeKeep
}
