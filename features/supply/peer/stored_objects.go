package peer

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
)

// objectsPerPage bounds the memory of a search, because an object may have a megabyte.
const objectsPerPage = 100

// visitStoredObjects is the supply's ObjectLister.
func (s *Server) visitStoredObjects(ctx context.Context, visit func(string, map[string]any) error) error {
	kube, err := s.API.Client()
	if err != nil {
		return err
	}
	client, err := s.API.Dynamic()
	if err != nil {
		return err
	}
	return visitObjects(ctx, kube.Discovery(), client, visit)
}

// visitObjects reads every object through the API, which decrypts it. It leaves out what only reports the use of an image:
// events, and the images that a node has pulled.
func visitObjects(ctx context.Context, api discovery.DiscoveryInterface, client dynamic.Interface, visit func(string, map[string]any) error) error {
	resources, err := storedResources(api)
	if err != nil {
		return err
	}
	isListed := map[string]bool{}
	for _, r := range resources {
		isListed[r.GroupResource().String()] = true
	}
	for _, r := range resources {
		name := r.GroupResource().String()
		if name == "events" || name == "events.events.k8s.io" {
			continue
		}
		err := forEachObject(ctx, client.Resource(r), func(o *unstructured.Unstructured) error {
			if name == "customresourcedefinitions.apiextensions.k8s.io" && !isListed[o.GetName()] {
				return fmt.Errorf("the API does not serve %s, so its objects cannot be read: serve a version of that CRD, or delete it", o.GetName())
			}
			if name == "nodes" {
				unstructured.RemoveNestedField(o.Object, "status", "images")
			}
			o.SetManagedFields(nil)
			return visit(strings.ToLower(o.GetKind())+" "+path.Join(o.GetNamespace(), o.GetName()), o.Object)
		})
		if err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
	}
	return nil
}

// storedResources returns one version of each resource that can be listed. The metrics APIs store nothing, so they may be down.
func storedResources(api discovery.DiscoveryInterface) ([]schema.GroupVersionResource, error) {
	isMetrics := func(group string) bool { return strings.HasSuffix("."+group, ".metrics.k8s.io") }
	lists, err := discovery.ServerPreferredResources(api)
	failed, isPartial := discovery.GroupDiscoveryFailedErrorGroups(err)
	if err != nil && (!isPartial || slices.ContainsFunc(slices.Collect(maps.Keys(failed)), func(gv schema.GroupVersion) bool { return !isMetrics(gv.Group) })) {
		return nil, fmt.Errorf("%w: see `kubectl get apiservices`", err)
	}
	listable, err := discovery.GroupVersionResources(discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list"}}, lists))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(listable)), func(r schema.GroupVersionResource) bool {
		return isMetrics(r.Group) || r.GroupResource().String() == "componentstatuses"
	}), nil
}

func forEachObject(ctx context.Context, resource dynamic.ResourceInterface, visit func(*unstructured.Unstructured) error) error {
	for options := (metav1.ListOptions{Limit: objectsPerPage}); ; {
		page, err := resource.List(ctx, options)
		if err != nil {
			return err
		}
		for i := range page.Items {
			if err := visit(&page.Items[i]); err != nil {
				return err
			}
		}
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return nil
		}
	}
}
