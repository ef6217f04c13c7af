package diagnosis

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
)

// checkVolumeNodes reports each PVC that is bound to a volume of a deleted Node. nodes must be all nodes of the cluster.
// It returns no passing result, which would hide that no storage pool was probed.
func (a *API) checkVolumeNodes(ctx context.Context, nodes []hostclient.Host) (results []health.Result) {
	check := health.CheckVolumes
	if a == nil {
		return skipOn("", apiNotStarted, check)
	}
	volumes, err := list[corev1.PersistentVolume](ctx, a, "/api/v1/persistentvolumes")
	if err != nil {
		return []health.Result{check.Incomplete("cannot list the PersistentVolumes: " + err.Error())}
	}
	// Names count as well as labels, because a Node that has just registered may lack the driver's label.
	existing := sets.New[string]()
	for _, node := range nodes {
		existing.Insert(node.Name, node.Node.Labels[corev1.LabelHostname], node.Node.Labels[disks.TopologyKey])
	}
	for _, volume := range volumes {
		claim, required := volume.Spec.ClaimRef, requiredNodes(volume.Spec.NodeAffinity)
		if volume.Status.Phase != corev1.VolumeBound || claim == nil || len(required) == 0 || existing.HasAny(required...) {
			continue
		}
		subject := claim.Namespace + "/" + claim.Name
		warning := health.Newf(health.VolumeMissing, "", "no pod can use the PVC %s, because its volume %s is on the node %s, which is not in the cluster", subject, volume.Name, listNames(required))
		nextStep := fmt.Sprintf("If the host still has its disk, join it again under the same name. If the data is lost, run `kubectl -n %s delete pvc %s --wait=false` and delete the PVC's pods. "+
			"Create the PVC again unless a StatefulSet does, and restore its data from a backup.", claim.Namespace, claim.Name)
		results = append(results, check.Found(warning.WithSubject(subject).WithNextStep(nextStep)))
	}
	return results
}

// requiredNodes returns the only nodes that can use a volume, or nil if its affinity does not limit it to named nodes.
func requiredNodes(affinity *corev1.VolumeNodeAffinity) (names []string) {
	if affinity == nil || affinity.Required == nil {
		return nil
	}
	for _, term := range affinity.Required.NodeSelectorTerms {
		i := slices.IndexFunc(term.MatchExpressions, func(r corev1.NodeSelectorRequirement) bool {
			return r.Operator == corev1.NodeSelectorOpIn && (r.Key == disks.TopologyKey || r.Key == corev1.LabelHostname)
		})
		if i < 0 {
			return nil
		}
		names = append(names, term.MatchExpressions[i].Values...)
	}
	return names
}
