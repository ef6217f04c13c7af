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

	"github.com/tripod-cluster/tripod/disks"
)

const (
	// attemptKey counts, on a claim, the volumes that may have been left on other nodes.
	attemptKey = disks.Driver + "/attempt"
	// finalizer keeps a PersistentVolume until its disk is empty. It is external-provisioner's.
	finalizer = "external-provisioner.volume.kubernetes.io/finalizer"
	// nobody is the claim of a volume that may have been left on a node: no claim has it.
	nobody = "left-behind"
)

// volumeName is the name of the present attempt's volume, and of its PersistentVolume.
func volumeName(claim *corev1.PersistentVolumeClaim) string {
	name := "pvc-" + string(claim.UID)
	if n := claim.Annotations[attemptKey]; n != "" {
		name += "-" + n
	}
	return name
}

func nextAttempt(claim *corev1.PersistentVolumeClaim) string {
	n, _ := strconv.Atoi(claim.Annotations[attemptKey]) // what somebody else wrote there counts as none
	return strconv.Itoa(n + 1)
}

// origin is what a new volume is to be a copy of.
type origin struct {
	node     string
	volume   string // handle, or
	snapshot string // handle
	size     int64
	// requested is what the source's claim asked for, before the node rounded it up to size; 0: unknown.
	requested int64
}

// room is what a node can give to one volume of a class.
type room struct {
	node string
	left int64
	// refused the claim a while ago, whatever its room.
	refused bool
}

// asked is what a decision about a claim without a volume rests on.
type asked struct {
	claim *corev1.PersistentVolumeClaim
	class *storagev1.StorageClass // nil: there is none
	// made is the PersistentVolume of the present attempt; nil: there is none yet.
	made *corev1.PersistentVolume
	// copied is what the volume is to be a copy of; nil: it begins empty.
	copied *origin
	// selected is the node that the claim names; nil: it is gone.
	selected *corev1.Node
	// rooms returns those of the nodes that run pods; it walks through all nodes.
	rooms func() []room
}

// action is what to do about a claim.
type action int

const (
	idle   action = iota // nothing, until something changes
	refuse               // say why: no node could do it
	wait                 // say why, and look again after a while
	choose               // select the node
	leave                // have another node selected
	again                // leave, and begin anew under another name
	create
)

// step is an action, with its node or its reason.
type step struct {
	do   action
	node string
	why  string
}

// ours reports whether the claim is to get its volume here.
func ours(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) bool {
	return claim.DeletionTimestamp == nil && claim.Spec.VolumeName == "" && class != nil && class.Provisioner == disks.Driver
}

func delayed(class *storagev1.StorageClass) bool {
	return ptr.Deref(class.VolumeBindingMode, storagev1.VolumeBindingImmediate) == storagev1.VolumeBindingWaitForFirstConsumer
}

// decide returns the next step towards a claim's volume.
func decide(a asked) step {
	if !ours(a.claim, a.class) {
		return step{}
	}
	if a.made != nil {
		if ref := a.made.Spec.ClaimRef; ref != nil && ref.UID == nobody {
			return step{do: again, why: "what was left on node " + nodeOf(a.made) + " is being deleted"}
		}
		return step{} // it is being bound
	}
	if populated(a.claim) {
		return step{}
	}
	if why := unfit(a.claim); why != "" {
		return step{do: refuse, why: why}
	}
	selected := a.claim.Annotations[volume.AnnSelectedNode]
	if a.copied != nil && selected != a.copied.node {
		return step{do: choose, node: a.copied.node} // it can be copied there only
	}
	if selected == "" {
		if delayed(a.class) {
			return step{} // the scheduler selects
		}
		want := a.claim.Spec.Resources.Requests.Storage().Value()
		rooms := a.rooms()
		if node := fits(want, rooms); node != "" {
			return step{do: choose, node: node}
		}
		return step{do: wait, why: noRoom(a.class, want, rooms)}
	}
	away := ""
	switch {
	case a.selected == nil:
		away = "node " + selected + " is gone"
	case !ready(a.selected):
		away = "node " + selected + " is not ready"
	default:
		return step{do: create, node: selected}
	}
	if a.copied != nil {
		return step{do: wait, why: away + ", and what is to be copied is on its disks"}
	}
	return step{do: leave, node: selected, why: away}
}

// unfit says why no node could make the volume, or "".
func unfit(claim *corev1.PersistentVolumeClaim) string {
	for _, m := range claim.Spec.AccessModes {
		if m != corev1.ReadWriteOnce && m != corev1.ReadWriteOncePod {
			return fmt.Sprintf("%s is not possible: the volume is on the disk of one host, and no other reaches it. Ask for ReadWriteOnce, or take a class of shared storage, such as NFS", m)
		}
	}
	if claim.Spec.Selector != nil {
		return "a claim with a selector takes a volume that is there; a new one has no labels. Remove the selector"
	}
	if vac := ptr.Deref(claim.Spec.VolumeAttributesClassName, ""); vac != "" {
		return fmt.Sprintf("volumes of %s have no attributes that the VolumeAttributesClass %s could set", disks.Driver, vac)
	}
	return ""
}

// fits returns the node with the most room, if that is enough, or "".
func fits(want int64, rooms []room) string {
	best := room{left: want - 1}
	for _, r := range rooms {
		if !r.refused && (r.left > best.left || r.left == best.left && r.node < best.node) {
			best = r
		}
	}
	return best.node
}

// named is how many nodes are told one by one.
const named = 3

// noRoom says what the nodes lack for a volume, the nearest first.
func noRoom(class *storagev1.StorageClass, want int64, rooms []room) string {
	text := fmt.Sprintf("no node has %s in its pool %s", disks.Bytes(want), pool(class))
	if len(rooms) == 0 {
		return text + ": none has such a pool that works. `noded status` on a host says how its pools are"
	}
	rooms = slices.SortedFunc(slices.Values(rooms), func(a, b room) int {
		return cmp.Or(cmp.Compare(b.left, a.left), cmp.Compare(a.node, b.node))
	})
	for i, r := range rooms[:min(len(rooms), named)] {
		text += []string{": ", ", "}[min(i, 1)] + r.node
		if r.left < want {
			text += fmt.Sprintf(" has %s, %s too little", disks.Bytes(r.left), disks.Bytes(want-r.left))
		} else {
			text += " refused it a moment ago"
		}
	}
	if more := len(rooms) - named; more > 0 {
		text += fmt.Sprintf(", %d others have less", more)
	}
	return text + "; " + disks.OvercommitHint
}

// pool is the one that a class' volumes come from.
func pool(class *storagev1.StorageClass) string {
	return cmp.Or(class.Parameters[disks.ParameterPool], disks.DefaultPool)
}

func ready(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// nodeOf returns the node that a volume is on, or "".
func nodeOf(v *corev1.PersistentVolume) string {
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

// fate is what becomes of a volume of ours.
type fate int

const (
	kept       fate = iota
	guarded         // it lacks the finalizer
	unguarded       // it has the finalizer, and is not ours to delete
	deleted         // its disk is to be emptied, then it goes
	impossible      // it is to be deleted, and says of no node that it is there
)

// fateOf returns what is to become of a volume.
func fateOf(v *corev1.PersistentVolume) fate {
	has, going := slices.Contains(v.Finalizers, finalizer), v.DeletionTimestamp != nil
	if v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
		if has {
			return unguarded
		}
		return kept
	}
	switch {
	case going && !has, v.Status.Phase == corev1.VolumeBound && going:
		return kept // it is deleted already; or its claim goes first
	case v.Status.Phase == corev1.VolumeReleased && v.Spec.ClaimRef != nil && v.Spec.ClaimRef.UID != "", going: // without a claim it is free, as its phase is about to say
		if nodeOf(v) == "" {
			return impossible
		}
		return deleted
	case !has && v.Status.Phase == corev1.VolumeBound:
		return guarded
	}
	return kept
}
