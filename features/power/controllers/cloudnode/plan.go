package cloudnode

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	providerIDPrefix = "tripod://"
	// rackLabel is outside the domains that NodeRestriction reserves, so noded.yaml can set it too.
	rackLabel = "topology.tripod.dev/rack"
	// externalProviderTaint announces that another cloud controller manager will set the provider ID.
	externalProviderTaint = "node.cloudprovider.kubernetes.io/uninitialized"
)

// needsProviderID leaves out Nodes that no host stands behind, because the field can be set only once.
func needsProviderID(node *corev1.Node) bool {
	return node.Spec.ProviderID == "" && node.Status.NodeInfo.SystemUUID != "" && !autoscaling.HasTaint(node, externalProviderTaint)
}

// initializedNode returns a copy of node with its provider ID and labels, or nil if it has them. m may be nil.
func initializedNode(node *corev1.Node, m *machine.Machine) *corev1.Node {
	updated, changed := node.DeepCopy(), needsProviderID(node)
	if changed {
		updated.Spec.ProviderID = providerIDPrefix + node.Name
	}
	if m != nil {
		for key, value := range map[string]string{corev1.LabelTopologyZone: m.Spec.Zone, rackLabel: m.Spec.Rack} {
			if value != "" && node.Labels[key] != value {
				metav1.SetMetaDataLabel(&updated.ObjectMeta, key, value)
				changed = true
			}
		}
	}
	if !changed {
		return nil
	}
	return updated
}

func isLost(node *corev1.Node) bool {
	return kubenode.ReadyCondition(node).Status == corev1.ConditionUnknown && !machine.OffOnPurpose(node)
}

// timeUntilRemoval returns false if the node is no candidate for removal. The time starts again with each power request,
// so a host that was off on purpose has all of it to come back.
func timeUntilRemoval(node *corev1.Node, m *machine.Machine, since func(time.Time) time.Duration) (time.Duration, bool) {
	if m == nil || m.Spec.RemoveNodeAfter == nil || !isLost(node) {
		return 0, false
	}
	lostFor := min(since(kubenode.ReadyCondition(node).LastTransitionTime.Time), since(m.CreationTimestamp.Time))
	if request := m.Status.Request; request != nil {
		if request.Active() || request.KeepsOff() {
			return 0, false
		}
		lostFor = min(lostFor, since(request.PhaseTime.Time))
	}
	return max(0, m.Spec.RemoveNodeAfter.Duration-lostFor), true
}

// removalState is what the removal of a lost node depends on.
type removalState struct {
	node    *corev1.Node
	isPeer  bool
	power   machine.PowerState // from a BMC with verified identity, or else PowerUnknown
	pods    []*corev1.Pod      // on the node
	nodes   []*corev1.Node
	volumes []*corev1.PersistentVolume
}

// removalBlocker returns why the Node must stay, or "".
func removalBlocker(s removalState) string {
	if s.isPeer {
		return "it is a peer"
	}
	if s.power == machine.PowerOn || s.power == machine.PowerChanging {
		return "its BMC reports that the host has power"
	}
	lost, expected := 0, 0
	for _, node := range s.nodes {
		if isLost(node) {
			lost++
		}
		if !machine.OffOnPurpose(node) {
			expected++
		}
	}
	if lost > max(1, expected/3) {
		return fmt.Sprintf("%d of %d nodes are unreachable, which suggests a network or power failure", lost, expected)
	}
	if i := slices.IndexFunc(s.volumes, s.isOnlyOnNode); i >= 0 {
		return "the PersistentVolume " + s.volumes[i].Name + " exists only there"
	}
	if s.power == machine.PowerOff {
		return ""
	}
	// Deleting the Node deletes its pods and detaches its volumes, although the host may still be writing.
	if i := slices.IndexFunc(s.pods, isStateful); i >= 0 {
		return fmt.Sprintf("pod %s/%s may still be running, and no BMC confirms that the host is off", s.pods[i].Namespace, s.pods[i].Name)
	}
	if len(s.node.Status.VolumesAttached) > 0 {
		return "it has attached volumes, and no BMC confirms that the host is off"
	}
	return ""
}

func (s removalState) isOnlyOnNode(volume *corev1.PersistentVolume) bool {
	reaches := func(node *corev1.Node) bool { return storagehelpers.CheckNodeAffinity(volume, node.Labels) == nil }
	discarded := volume.Status.Phase == corev1.VolumeReleased && volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
	return volume.Spec.NodeAffinity != nil && !discarded && reaches(s.node) &&
		!slices.ContainsFunc(s.nodes, func(other *corev1.Node) bool { return other.Name != s.node.Name && reaches(other) })
}

func isStateful(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return power.IsWorkload(pod) && (owner != nil && owner.Kind == "StatefulSet" ||
		slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil || v.ISCSI != nil }))
}
