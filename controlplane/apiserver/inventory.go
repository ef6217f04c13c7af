package apiserver

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/admission/plugin/namespace/lifecycle"
	apiregistration "k8s.io/kube-aggregator/pkg/client/listers/apiregistration/v1"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/storage"
)

// Inventory tells the controllers which resources have objects. It implements Inventory of package controllers/runtime,
// which documents its methods.
type Inventory struct {
	backend     *storage.Backend
	apiServices apiregistration.APIServiceLister
}

// Inventory returns the inventory of this peer's store.
func (s *Server) Inventory() Inventory {
	return Inventory{s.backend, s.front.APIRegistrationInformers.Apiregistration().V1().APIServices().Lister()}
}

// Covers reports whether a resource has its objects in the store.
func (i Inventory) Covers(resource schema.GroupVersionResource) bool {
	return !i.isAggregated(resource) && i.backend.Stores(resource.GroupResource())
}

// IsUnused reports whether a resource is covered and has no objects.
func (i Inventory) IsUnused(resource schema.GroupVersionResource) bool {
	return !i.isAggregated(resource) && i.backend.IsUnused(resource.GroupResource())
}

// AwaitUse returns when a resource may have an object, or when ctx ends.
func (i Inventory) AwaitUse(ctx context.Context, resource schema.GroupVersionResource) {
	i.backend.AwaitUse(ctx, resource.GroupResource())
}

// UsedIn returns the covered resources that have an object in a namespace.
func (i Inventory) UsedIn(ctx context.Context, namespace string) (sets.Set[schema.GroupResource], error) {
	return i.backend.UsedIn(ctx, namespace)
}

// isAggregated reports whether another server answers for a resource. An APIService takes precedence over a CRD.
func (i Inventory) isAggregated(resource schema.GroupVersionResource) bool {
	service, err := i.apiServices.Get(resource.Version + "." + resource.Group)
	return err == nil && service.Spec.Service != nil
}

// FencesCreates reports whether this server's storage refuses new objects in terminating and missing namespaces.
func (s *Server) FencesCreates() bool { return s.settings.fencesCreates() }

func (s *settings) fencesCreates() bool {
	return !slices.Contains(s.DisableAdmissionPlugins, lifecycle.PluginName)
}
