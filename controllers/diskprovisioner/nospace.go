package diskprovisioner

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// explainNoSpace explains why a claim that waits for the scheduler fits on no node that its pod can use.
// It returns "" if space is not the obstacle. The scheduler selects no node in that case, so no node
// would report it.
func (c *controller) explainNoSpace(a claimState) string {
	if !shouldProvision(a.claim, a.class) || isCephClass(a.class) || a.pv != nil || a.claim.Annotations[volume.AnnSelectedNode] != "" {
		return ""
	}
	pods := slices.DeleteFunc(slices.Clone(c.pods.Naming(a.claim.Namespace, a.claim.Name)), func(p *corev1.Pod) bool { return !unschedulable(p) })
	if len(pods) == 0 {
		return ""
	}
	want, rooms := a.claim.Spec.Resources.Requests.Storage().Value(), a.freeSpace()
	if pickNode(want, rooms) == "" {
		return noSpaceMessage(a.class, want, rooms)
	}
	slices.SortFunc(pods, func(a, b *corev1.Pod) int { return strings.Compare(a.Name, b.Name) })
	for _, pod := range pods {
		if why := c.explainNoSpaceForPod(pod, a, rooms); why != "" {
			return why
		}
	}
	return ""
}

// podStorageDemand is what a pod needs from one pool.
type podStorageDemand struct {
	claims []string // the pod's PVCs that have no volume yet
	bytes  int64    // their total size
	// node is the only node on which the pod can run, because it holds the volume of the PVC pinnedByClaim. It is empty if
	// no PVC pins the pod.
	node, pinnedByClaim string
}

func (c *controller) storageDemandOf(pod *corev1.Pod, in string) (d podStorageDemand) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(runtime.ClaimNames(pod)))) {
		claim, err := c.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		if err != nil {
			continue // the scheduler reports a missing claim
		}
		if v, err := c.volumes.Get(claim.Spec.VolumeName); err == nil && isLocalVolume(v) && nodeNameForPV(v) != "" {
			d.node, d.pinnedByClaim = nodeNameForPV(v), name
		}
		if class, err := c.classes.Get(volume.GetPersistentVolumeClaimClass(claim)); err == nil && shouldProvision(claim, class) && !isCephClass(class) && poolNameForClass(class) == in {
			d.claims = append(d.claims, name)
			d.bytes += disks.RoundUp(claim.Spec.Resources.Requests.Storage().Value())
		}
	}
	return d
}

// explainNoSpaceForPod is explainNoSpace for a claim that would fit somewhere by itself: the pod's other claims or its
// node affinity may rule those nodes out.
func (c *controller) explainNoSpaceForPod(pod *corev1.Pod, a claimState, rooms []nodeSpace) string {
	in := poolNameForClass(a.class)
	d, affinity := c.storageDemandOf(pod, in), nodeaffinity.GetRequiredNodeAffinity(pod)
	usable := slices.DeleteFunc(slices.Clone(rooms), func(r nodeSpace) bool {
		node, err := c.nodes.Get(r.node)
		if err != nil || d.node != "" && r.node != d.node {
			return true
		}
		matches, err := affinity.Match(node)
		return err != nil || !matches
	})
	if len(usable) == 0 || pickNode(d.bytes, usable) != "" {
		return "" // the scheduler reports the reason
	}
	if d.node != "" {
		lack := "has just refused it"
		if left := usable[0].freeBytes; left < d.bytes {
			lack = "has " + disks.Bytes(left)
		}
		return fmt.Sprintf("pod %s must run on node %s, which has the volume of its claim %s; it needs %s more in pool %s, and the node %s. "+
			"Free space there, or delete the pod and claim %s, with its data, so that another node can be selected",
			pod.Name, d.node, d.pinnedByClaim, disks.Bytes(d.bytes), in, lack, d.pinnedByClaim)
	}
	var why []string
	if len(d.claims) > 1 {
		why = append(why, "needs the volumes of claims "+strings.Join(d.claims, ", ")+" on one node")
	}
	if len(usable) < len(rooms) {
		why = append(why, "is limited to some nodes by its node selector or affinity")
	}
	if len(why) == 0 {
		return ""
	}
	return fmt.Sprintf("pod %s %s, and for it %s", pod.Name, strings.Join(why, " and "), noSpaceMessage(a.class, d.bytes, usable))
}
