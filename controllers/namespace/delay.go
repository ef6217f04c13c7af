package namespace

import (
	"context"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/clock"
)

// deletionDelay is upstream's time between the deletion of a namespace and that of its content. In that time, API servers
// that do not fence creates learn to refuse new objects in the namespace, and a client that deletes a whole manifest
// still finds the objects that it names.
const deletionDelay = 5 * time.Second

// controllerManager is the field manager of the controllers' writes.
const controllerManager = "controld"

// generatedNames has the objects that controllers create in every namespace.
var generatedNames = map[schema.GroupResource]string{
	corev1.Resource("serviceaccounts"): "default",
	corev1.Resource("configmaps"):      "kube-root-ca.crt",
}

// delays measures deletionDelay from the moment at which this controller first sees a deletion. The deletion timestamp
// comes from another peer's clock.
type delays struct {
	clock clock.PassiveClock

	mu     sync.Mutex
	byName map[string]delayStart
}

type delayStart struct {
	uid types.UID
	at  time.Time
}

// remaining is not positive once the delay has passed.
func (d *delays) remaining(ns *corev1.Namespace) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	start, known := d.byName[ns.Name]
	if !known || start.uid != ns.UID {
		start = delayStart{uid: ns.UID, at: d.clock.Now()}
		d.byName[ns.Name] = start
	}
	return deletionDelay - d.clock.Since(start.at)
}

func (d *delays) forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.byName, name)
}

// maySkipDelay reports whether neither reason for deletionDelay applies. It returns false after an error, which the pass
// after the delay reports.
func (c *controller) maySkipDelay(ctx context.Context, namespace string) bool {
	inventory := c.content.inventory
	if inventory == nil || c.createsAreFenced == nil || !c.createsAreFenced() {
		return false
	}
	used, err := inventory.UsedIn(ctx, namespace)
	if err != nil {
		return false
	}
	for resource := range used.Delete(corev1.Resource("events")) {
		if !c.content.hasOnlyGenerated(ctx, namespace, resource) {
			return false
		}
	}
	// An aggregated API has its own storage, which only its admission protects.
	all, err := c.content.resources(true, c.clock.Now())
	return err == nil && !slices.ContainsFunc(all, func(r resource) bool { return !inventory.Covers(r.GroupVersionResource) })
}

// hasOnlyGenerated reports whether a resource has no object that a manifest could name.
func (c *content) hasOnlyGenerated(ctx context.Context, namespace string, resource schema.GroupResource) bool {
	name, generated := generatedNames[resource]
	if !generated {
		return false
	}
	list, err := c.client.Resource(resource.WithVersion("v1")).Namespace(namespace).List(ctx, metav1.ListOptions{Limit: 2})
	return err == nil && !slices.ContainsFunc(list.Items, func(o metav1.PartialObjectMetadata) bool {
		return o.Name != name || slices.ContainsFunc(o.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Manager != controllerManager })
	})
}
