package cacheindex

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

// Owners finds objects by their controller.
type Owners[T metav1.Object] struct{ index Index[metav1.Object] }

// claimQuery has the index values of both a controller's dependents and the orphans in its namespace.
type claimQuery struct{ metav1.Object }

// ByOwner adds the index to the informer.
func ByOwner[T metav1.Object](informer cache.SharedIndexInformer) (Owners[T], error) {
	index, err := Add(informer, "tripod-controller-uid", func(object metav1.Object) []string {
		if _, ok := object.(claimQuery); ok {
			return []string{string(object.GetUID()), orphansOf(object.GetNamespace())}
		}
		if ref := metav1.GetControllerOfNoCopy(object); ref != nil {
			return []string{string(ref.UID)}
		}
		return []string{orphansOf(object.GetNamespace())}
	})
	return Owners[T]{index}, err
}

func orphansOf(namespace string) string { return "orphans/" + namespace }

// ControlledBy returns the objects in the namespace whose controller has the UID.
func (x Owners[T]) ControlledBy(namespace string, uid types.UID) []T {
	return inNamespace[T](namespace, x.index.Get(string(uid)))
}

// Claimable returns the objects in the owner's namespace that it controls or that have no controller. The read is
// atomic, so an object that is being adopted appears exactly once.
func (x Owners[T]) Claimable(owner metav1.Object) []T {
	return inNamespace[T](owner.GetNamespace(), x.index.Sharing(claimQuery{owner}))
}

// inNamespace is needed because an owner reference can contain the UID of an object in any namespace.
func inNamespace[T metav1.Object](namespace string, objects []metav1.Object) (matching []T) {
	for _, object := range objects {
		if object.GetNamespace() == namespace {
			matching = append(matching, object.(T))
		}
	}
	return matching
}
