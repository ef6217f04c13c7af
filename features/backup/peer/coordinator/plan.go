package coordinator

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/cephnode"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// inventory has the objects that decide which volumes are backed up. The maps are indexed by name.
type inventory struct {
	claims     []corev1.PersistentVolumeClaim
	pvs        map[string]*corev1.PersistentVolume
	namespaces map[string]metav1.ObjectMeta
	nodes      map[string]*corev1.Node
	pods       []*podtable.Row
	// deletedClaims stands in for the PVCs whose volumes are held for a backup. Only a backup's inventory has them.
	deletedClaims []corev1.PersistentVolumeClaim
}

// volume is an entry of a new set. Its Outcome is empty if its node has yet to back it up.
type volume struct {
	sitebackup.Volume
	driver  string
	capture sitebackup.CaptureVolume
	// lacksData is set for a Pending PVC that was restored from a set without its data.
	lacksData bool
	// needsCopy is set for a bound PVC that is not ephemeral and has not opted out.
	needsCopy bool
	// claimDeleted means that pods which name the PVC use another volume, or none.
	claimDeleted bool
	// attempts counts the volume's jobs. notes goes into the reason if the volume is saved.
	attempts int
	notes    []string
	// isBesideSlow is set while the volume's job shares a node with a slow one. After a failure there, it needsIdleNodes.
	isBesideSlow, needsIdleNodes bool
	// hookNodeErrors has the nodes that could not begin to run the hooks of the volume's pods, with the reasons.
	hookNodeErrors map[string]error
}

func (v *volume) leaveOut(outcome sitebackup.Outcome, reason string) {
	v.VolumeResult = sitebackup.VolumeResult{Outcome: outcome, Reason: shorten(reason)}
}

const unsupportedReason = "only volumes of " + disks.Driver + " and " + cephapi.Driver + " can be saved: move the data to one, or back it up by other means and annotate the %s with " + sitebackup.ExcludeAnnotation + "=true"

func (in inventory) optsOut(object metav1.ObjectMeta) bool {
	return slices.ContainsFunc([]metav1.ObjectMeta{object, in.namespaces[object.Namespace]}, func(m metav1.ObjectMeta) bool {
		return m.Annotations[sitebackup.ExcludeAnnotation] == "true" || m.Labels[sitebackup.ExcludeAnnotation] == "true" || m.Labels["velero.io/exclude-from-backup"] == "true"
	})
}

// volumes returns every PVC, and the pods' inline volumes that may hold data, sorted by key.
func (in inventory) volumes() (all []*volume) {
	for i := range in.claims {
		all = append(all, in.classify(&in.claims[i]))
	}
	for i := range in.deletedClaims {
		v := in.classify(&in.deletedClaims[i])
		v.claimDeleted = true
		all = appendDeleted(all, v)
	}
	for _, pod := range in.pods {
		all = append(all, in.inlineVolumes(pod)...)
	}
	slices.SortFunc(all, func(a, b *volume) int { return cmp.Compare(a.Key(), b.Key()) })
	return all
}

// appendDeleted gives the volume of a deleted PVC another name if a new PVC has taken its own, so that both can be restored.
func appendDeleted(volumes []*volume, deleted *volume) []*volume {
	if slices.ContainsFunc(volumes, func(v *volume) bool { return v.Claim == deleted.Claim }) {
		deleted.Name = fmt.Sprintf("%.230s-deleted-%.8s", deleted.Name, deleted.UID)
	}
	return append(volumes, deleted)
}

// inlineVolumes returns a pod's volumes without a PVC that it has asked to be saved, or that may hold data.
func (in inventory) inlineVolumes(pod *podtable.Row) (volumes []*volume) {
	if pod.Terminal() {
		return nil
	}
	add := func(name string, outcome sitebackup.Outcome, reason string) {
		if in.optsOut(pod.Pod().ObjectMeta) {
			return
		}
		v := &volume{Volume: sitebackup.Volume{Claim: sitebackup.Claim{Namespace: pod.Namespace, Name: pod.Name + ":" + name}}}
		v.leaveOut(outcome, reason)
		volumes = append(volumes, v)
	}
	requested := requestedVolumes(pod)
	for _, name := range requested {
		add(name, sitebackup.Failed, requestedReason)
	}
	for _, inline := range pod.Volumes {
		if inline.PersistentVolumeClaim == nil && !slices.Contains(requested, inline.Name) && mayHoldData(pod.Pod(), inline) {
			add(inline.Name, sitebackup.Unsupported, fmt.Sprintf(unsupportedReason, "pod"))
		}
	}
	return volumes
}

func (in inventory) classify(claim *corev1.PersistentVolumeClaim) *volume {
	v := &volume{Volume: sitebackup.Volume{
		Claim: sitebackup.Claim{Namespace: claim.Namespace, Name: claim.Name}, UID: string(claim.UID),
		CapacityBytes: claim.Spec.Resources.Requests.Storage().Value(),
		Block:         claim.Spec.VolumeMode != nil && *claim.Spec.VolumeMode == corev1.PersistentVolumeBlock,
	}}
	if class := claim.Spec.StorageClassName; class != nil {
		v.StorageClass = *class
	}
	for _, mode := range claim.Spec.AccessModes {
		v.AccessModes = append(v.AccessModes, string(mode))
	}
	// Any user can name a PV in a PVC. Only the PV's reference shows whose data it holds.
	pv := in.pvs[claim.Spec.VolumeName]
	bound := pv != nil && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID == claim.UID
	if bound {
		v.Node, v.CapacityBytes = nodeOf(pv), pv.Spec.Capacity.Storage().Value()
		if pv.Spec.CSI != nil {
			v.driver = pv.Spec.CSI.Driver
		}
	}
	if v.driver == cephapi.Driver {
		v.Node = in.nodeForCeph(v, "") // It is chosen again before the job.
	}
	owner := metav1.GetControllerOf(claim)
	v.needsCopy = bound && !in.optsOut(claim.ObjectMeta) && (owner == nil || owner.Kind != "Pod")
	switch {
	case in.optsOut(claim.ObjectMeta):
		v.leaveOut(sitebackup.Excluded, "the PVC or its namespace has opted out")
	case !bound && (claim.Status.Phase == corev1.ClaimBound || claim.Status.Phase == corev1.ClaimLost):
		v.leaveOut(sitebackup.Failed, "the PVC has lost its PV: restore or delete the PVC")
	case !bound && restoreclaim.Token(claim) != "": // Only an older set has its data, and retention may delete that set first.
		v.leaveOut(sitebackup.Failed, "the PVC was waiting for a restore: let that finish (without a pod, it needs --node), and run `controld backup create`")
		v.lacksData = restoreclaim.Token(claim) == restoreclaim.MissingData
	case !bound:
		v.leaveOut(sitebackup.Unbound, "the PVC has no volume yet")
	case v.driver != disks.Driver && v.driver != cephapi.Driver:
		v.leaveOut(sitebackup.Unsupported, fmt.Sprintf(unsupportedReason, "PVC"))
	case v.driver == cephapi.Driver && v.Node == "":
		v.leaveOut(sitebackup.Failed, cephnode.NoClient)
	case in.nodes[v.Node] == nil:
		v.leaveOut(sitebackup.Failed, fmt.Sprintf("its node %q is not in the cluster: join the node again, or delete the PVC", v.Node))
	case isDown(in.nodes[v.Node]):
		v.leaveOut(sitebackup.Failed, fmt.Sprintf("node %s is down: start it, and run `controld backup create`", v.Node))
	default:
		v.capture = sitebackup.CaptureVolume{Handle: pv.Spec.CSI.VolumeHandle, Live: claim.Annotations[sitebackup.LiveCopyAnnotation] == "true"}
	}
	return v
}

// isDown is false for a node that reports itself as not ready, because its volumes may still be readable.
func isDown(node *corev1.Node) bool {
	return kubenode.ReadyCondition(node).Status == corev1.ConditionUnknown
}

func nodeOf(pv *corev1.PersistentVolume) string {
	if affinity := pv.Spec.NodeAffinity; affinity != nil && affinity.Required != nil {
		for _, term := range affinity.Required.NodeSelectorTerms {
			for _, e := range term.MatchExpressions {
				if e.Key == disks.TopologyKey && e.Operator == corev1.NodeSelectorOpIn && len(e.Values) == 1 {
					return e.Values[0]
				}
			}
		}
	}
	return ""
}

func (v *volume) usedBy(pod *podtable.Row) bool {
	return pod.Namespace == v.Namespace && !v.claimDeleted && slices.ContainsFunc(pod.Volumes, func(used corev1.Volume) bool {
		return used.PersistentVolumeClaim != nil && used.PersistentVolumeClaim.ClaimName == v.Name || used.Ephemeral != nil && pod.Name+"-"+used.Name == v.Name
	})
}
