package volumebinding

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
)

func gibibytes(n int) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(fmt.Sprint(n, "Gi"))}
}

var claim = &corev1.PersistentVolumeClaim{
	ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "mine"},
	Spec:       corev1.PersistentVolumeClaimSpec{Resources: corev1.VolumeResourceRequirements{Requests: gibibytes(2)}},
}

func TestTopologyIndex_MatchesFullScan(t *testing.T) {
	r, matched := rand.New(rand.NewPCG(1, 2)), 0
	key, value := func() string { return fmt.Sprint("k", r.IntN(3)) }, func() string { return fmt.Sprint(r.IntN(3)) }
	for range 3000 {
		var all []*corev1.PersistentVolume
		for i := range r.IntN(6) {
			pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)}}
			pv.Spec.Capacity, pv.Status.Phase = gibibytes(1+r.IntN(4)), corev1.VolumeAvailable
			if n := r.IntN(12); n < 2 {
				pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: []string{"mine", "other"}[n]}
			}
			terms := make([]corev1.NodeSelectorTerm, r.IntN(3))
			for j := range terms {
				for range r.IntN(3) {
					op := []corev1.NodeSelectorOperator{corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn}[r.IntN(2)]
					terms[j].MatchExpressions = append(terms[j].MatchExpressions, corev1.NodeSelectorRequirement{Key: key(), Operator: op, Values: []string{value(), value()}})
				}
			}
			if len(terms) > 0 {
				pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: terms}}
			}
			all = append(all, pv)
		}
		node, index := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{key(): value(), key(): value()}}}, indexCandidatePVs(claim, all)
		want, _ := volume.FindMatchingVolume(claim, all, node, nil, true, true) // cannot fail for a PVC without a selector
		if got, err := volume.FindMatchingVolume(claim, index.candidates(node.Labels), node, nil, true, true); got != want || err != nil {
			t.Fatalf("node labels %v: got %v, want %v: %v", node.Labels, got, want, err)
		}
		if want != nil {
			matched++
		}
	}
	if matched < 1000 {
		t.Errorf("got %d matched PVCs, want at least 1000", matched)
	}
}

func TestTopologyIndex_FewCapacitiesPerNode(t *testing.T) {
	nodeLabels := func(node int) labels.Set { return labels.Set{"a-zone": fmt.Sprint(node % 2), "host": fmt.Sprint(node)} }
	var all []*storagev1.CSIStorageCapacity
	for i := range 1000 {
		all = append(all, &storagev1.CSIStorageCapacity{Capacity: new(gibibytes(1 + i%3)[corev1.ResourceStorage]), NodeTopology: &metav1.LabelSelector{MatchLabels: nodeLabels(i)}})
	}
	everywhere := &storagev1.CSIStorageCapacity{Capacity: all[1].Capacity, NodeTopology: &metav1.LabelSelector{}}
	index := indexSufficientCapacities(claim, append(slices.Clone(all), everywhere))
	for i, own := range all {
		candidates := index.candidates(nodeLabels(i))
		if len(candidates) > 3 || !slices.Contains(candidates, everywhere) || slices.Contains(candidates, own) != (i%3 > 0) {
			t.Fatalf("node %d with %s: got candidates %v, want at most 3, with the global one, and its own if that is large enough", i, own.Capacity, candidates)
		}
	}
}

func TestIndexCandidatePVs_OffersNoFreePVToRestoredClaim(t *testing.T) {
	restored := claim.DeepCopy()
	restoreclaim.SetSource(restored, "token", "")
	if got := indexCandidatePVs(restored, []*corev1.PersistentVolume{{}}).all; len(got) != 0 {
		t.Errorf("got %d candidates, want none", len(got))
	}
}
