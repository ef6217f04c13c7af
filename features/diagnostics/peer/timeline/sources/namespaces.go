package sources

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// RecordFunc records entries about a version of an object, with the UID of its namespace.
type RecordFunc func(object metav1.Object, entries ...timeline.Entry)

// namespaceUID returns "" unless the object is in the cached namespace. A handler can lag so far behind the cache that
// the object's namespace has been replaced by another of the same name.
func namespaceUID(namespaces corelisters.NamespaceLister, name string, object metav1.Object) string {
	namespace, err := namespaces.Get(name)
	if err != nil {
		return ""
	}
	// The times decide only if the namespace has changed after the object, because the peers' clocks can differ.
	order, err := resourceversion.CompareResourceVersion(object.GetResourceVersion(), namespace.ResourceVersion)
	if err == nil && order > 0 || !object.GetCreationTimestamp().Time.Before(namespace.CreationTimestamp.Time) {
		return string(namespace.UID)
	}
	return ""
}
