package runtime

import (
	"context"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Inventory tells which resources have objects, without a request for each. The first request for a custom resource makes
// the API server build its schemas and validators, and many CRDs never get an object.
type Inventory interface {
	// Covers reports whether the inventory knows the objects of a resource. It does not know those of aggregated APIs.
	Covers(schema.GroupVersionResource) bool
	// IsUnused reports whether a resource is covered and has no objects. The answer is at least as new as every event
	// that an informer of this process has received.
	IsUnused(schema.GroupVersionResource) bool
	// AwaitUse returns when a covered resource may have an object, or when ctx ends.
	AwaitUse(ctx context.Context, resource schema.GroupVersionResource)
	// UsedIn returns the covered resources that have an object in a namespace. It is as new as a consistent list. Events
	// are reported only in the core group.
	UsedIn(ctx context.Context, namespace string) (sets.Set[schema.GroupResource], error)
}
