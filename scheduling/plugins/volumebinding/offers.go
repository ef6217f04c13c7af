package volumebinding

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/component-helpers/storage/volume"
)

type label struct{ key, value string }

// offers are volumes or capacities, by the labels of the nodes that may reach them. With local disks there are as many as
// nodes, and to ask each of them for each node would take seconds.
type offers[T any] struct {
	all      []T
	byLabel  map[label][]int
	anywhere []int
}

// add takes one that only nodes with one of the labels can reach; without labels, any node may.
func (o *offers[T]) add(offer T, oneOf []label) {
	i := len(o.all)
	o.all = append(o.all, offer)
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

// near are, in their order, all that a node can reach, and some that it cannot.
func (o *offers[T]) near(node map[string]string) (near []T) {
	at := slices.Clone(o.anywhere)
	for key, value := range node {
		at = append(at, o.byLabel[label{key, value}]...)
	}
	slices.Sort(at)
	for _, i := range slices.Compact(at) {
		near = append(near, o.all[i])
	}
	return near
}

// volumesFor leaves out what is another claim's.
func volumesFor(c *corev1.PersistentVolumeClaim, all []*corev1.PersistentVolume) (o offers[*corev1.PersistentVolume]) {
	for _, pv := range all {
		switch {
		case pv.Spec.ClaimRef == nil:
			o.add(pv, reachedBy(pv.Spec.NodeAffinity))
		case volume.IsVolumeBoundToClaim(pv, c): // it keeps the claim from all others, also where it cannot be reached
			o.add(pv, nil)
		}
	}
	return o
}

// reachedBy are labels of which a node needs one, or none if that cannot be said.
func reachedBy(a *corev1.VolumeNodeAffinity) (oneOf []label) {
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

// capacitiesFor leaves out what is too small.
func capacitiesFor(c *corev1.PersistentVolumeClaim, all []*storagev1.CSIStorageCapacity) (o offers[*storagev1.CSIStorageCapacity]) {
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
		for _, key := range slices.Sorted(maps.Keys(k.NodeTopology.MatchLabels)) { // a node needs them all
			if l := (label{key, k.NodeTopology.MatchLabels[key]}); rarest == nil || len(o.byLabel[l]) < len(o.byLabel[rarest[0]]) {
				rarest = []label{l}
			}
		}
		o.add(k, rarest)
	}
	return o
}
