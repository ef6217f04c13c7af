package volumebinding

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
)

type label struct{ key, value string }

// topologyIndex indexes PVs or CSIStorageCapacities by the labels of the nodes that can access them. With local disks
// there are as many as there are nodes, and checking each against every node would take seconds.
type topologyIndex[T any] struct {
	all      []T
	byLabel  map[label][]int
	anywhere []int
}

// add adds an item that only nodes with one of the labels can access. Without labels, any node may.
func (o *topologyIndex[T]) add(item T, oneOf []label) {
	i := len(o.all)
	o.all = append(o.all, item)
	if len(oneOf) == 0 {
		o.anywhere = append(o.anywhere, i)
	}
	if o.byLabel == nil {
		o.byLabel = map[label][]int{}
	}
	for _, l := range oneOf {
		o.byLabel[l] = append(o.byLabel[l], i)
	}
}

// candidates returns a superset of the items that a node with these labels can access, in insertion order.
func (o *topologyIndex[T]) candidates(node map[string]string) (candidates []T) {
	positions := slices.Clone(o.anywhere)
	for key, value := range node {
		positions = append(positions, o.byLabel[label{key, value}]...)
	}
	slices.Sort(positions)
	for _, i := range slices.Compact(positions) {
		candidates = append(candidates, o.all[i])
	}
	return candidates
}

// indexCandidatePVs indexes the PVs that are not bound to another PVC.
func indexCandidatePVs(c *corev1.PersistentVolumeClaim, all []*corev1.PersistentVolume) (o topologyIndex[*corev1.PersistentVolume]) {
	for _, pv := range all {
		switch {
		case !restoreclaim.MayBind(c, pv):
		case pv.Spec.ClaimRef == nil:
			o.add(pv, requiredLabels(pv.Spec.NodeAffinity))
		case volume.IsVolumeBoundToClaim(pv, c): // a pre-bound PV excludes all other PVs, even on nodes that cannot access it
			o.add(pv, nil)
		}
	}
	return o
}

// requiredLabels returns labels of which a matching node must have at least one, or nil if the affinity cannot be
// expressed that way.
func requiredLabels(a *corev1.VolumeNodeAffinity) (oneOf []label) {
	if a == nil || a.Required == nil {
		return nil
	}
	for _, t := range a.Required.NodeSelectorTerms {
		i := slices.IndexFunc(t.MatchExpressions, func(e corev1.NodeSelectorRequirement) bool { return e.Operator == corev1.NodeSelectorOpIn })
		if i < 0 {
			return nil
		}
		for _, value := range t.MatchExpressions[i].Values {
			oneOf = append(oneOf, label{t.MatchExpressions[i].Key, value})
		}
	}
	return oneOf
}

// indexSufficientCapacities indexes the capacities that are large enough for the PVC.
func indexSufficientCapacities(c *corev1.PersistentVolumeClaim, all []*storagev1.CSIStorageCapacity) (o topologyIndex[*storagev1.CSIStorageCapacity]) {
	want := c.Spec.Resources.Requests[corev1.ResourceStorage]
	for _, k := range all {
		size := k.Capacity
		if k.MaximumVolumeSize != nil {
			size = k.MaximumVolumeSize
		}
		if size == nil || want.Cmp(*size) > 0 || k.NodeTopology == nil {
			continue
		}
		var rarest []label
		for _, key := range slices.Sorted(maps.Keys(k.NodeTopology.MatchLabels)) { // a node needs all of these labels, so index by the rarest
			if l := (label{key, k.NodeTopology.MatchLabels[key]}); rarest == nil || len(o.byLabel[l]) < len(o.byLabel[rarest[0]]) {
				rarest = []label{l}
			}
		}
		o.add(k, rarest)
	}
	return o
}
