package objects

import (
	"context"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// maxDeletionListBytes is the stored size up to which a deletion gets whole objects.
const maxDeletionListBytes = 8 << 20

// isBulkDeletion reports whether a large list is read only to delete its items. Upstream keeps such a list in memory
// until the end, although it needs only the names and reads each object again. The finalizer of a CRD is the only
// caller that lists custom resources outside a request. A client's deletion is excluded, because its response is the list.
func isBulkDeletion(ctx context.Context, list runtime.Object, versions []*version) bool {
	_, custom := list.(runtime.Unstructured)
	if _, inRequest := request.RequestInfoFrom(ctx); inRequest || !custom {
		return false
	}
	size := 0
	for i := range versions {
		size += versions[i].stored.ValueLen()
	}
	return size > maxDeletionListBytes
}

// identityOf returns an object that has only the name, namespace, UID and resource version of another.
func (r *Resource) identityOf(object runtime.Object) (runtime.Object, error) {
	from, err := meta.Accessor(object)
	if err != nil {
		return nil, err
	}
	identity := r.c.New()
	to, err := meta.Accessor(identity)
	if err != nil {
		return nil, err
	}
	to.SetName(from.GetName())
	to.SetNamespace(from.GetNamespace())
	to.SetUID(from.GetUID())
	to.SetResourceVersion(from.GetResourceVersion())
	return identity, nil
}
