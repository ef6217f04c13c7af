// Package podindex finds the rows of the pod table by controller, node or PVC.
package podindex

import (
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Index returns rows in new slices, which the caller may modify.
type Index struct {
	owner, node, claim cacheindex.Index[*podtable.Row]
}

// New adds the indexes to a pod informer, unless it has them.
func New(pods cache.SharedIndexInformer) (Index, error) {
	rows := podtable.Rows(pods)
	owner, ownerErr := cacheindex.Add(rows, "tripod-owner", func(pod *podtable.Row) []string {
		if ref := metav1.GetControllerOfNoCopy(pod); ref != nil {
			return []string{string(ref.UID)}
		}
		return []string{orphansOf(pod.Namespace)}
	})
	node, nodeErr := cacheindex.RowsByNode(pods)
	claim, claimErr := cacheindex.Add(rows, "tripod-claim", func(pod *podtable.Row) []string {
		names := ClaimNames(pod)
		for i := range names {
			names[i] = pod.Namespace + "/" + names[i]
		}
		return names
	})
	return Index{owner, node, claim}, errors.Join(ownerErr, nodeErr, claimErr)
}

// orphansOf returns an index value that no UID can have.
func orphansOf(namespace string) string { return "orphans/" + namespace }

// OwnedBy returns the pods whose controller has the UID.
func (x Index) OwnedBy(uid types.UID) []*podtable.Row { return x.owner.Get(string(uid)) }

// Orphans returns the namespace's pods without a controller.
func (x Index) Orphans(namespace string) []*podtable.Row { return x.owner.Get(orphansOf(namespace)) }

// Claimable returns the pods that the owner controls, and the orphans in its namespace.
func (x Index) Claimable(owner metav1.Object) []*podtable.Row {
	return slices.Concat(x.OwnedBy(owner.GetUID()), x.Orphans(owner.GetNamespace()))
}

// OnNode returns the pods that are bound to the node.
func (x Index) OnNode(node string) []*podtable.Row { return x.node.Get(node) }

// Naming returns the pods that use the PVC.
func (x Index) Naming(namespace, claim string) []*podtable.Row {
	return x.claim.Get(namespace + "/" + claim)
}

// ClaimNames returns the names of a pod's PVCs, including those of its ephemeral volumes.
func ClaimNames(pod *podtable.Row) []string { return VolumeClaimNames(pod.Name, pod.Volumes) }

// VolumeClaimNames is ClaimNames for a pod's name and volumes.
func VolumeClaimNames(pod string, volumes []corev1.Volume) (names []string) {
	for i := range volumes {
		switch v := &volumes[i]; {
		case v.PersistentVolumeClaim != nil:
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil:
			names = append(names, pod+"-"+v.Name)
		}
	}
	return names
}
