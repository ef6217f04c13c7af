package machine

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// Cache is a watched copy of all Machines. It is empty until Run has listed them, and is safe for concurrent use.
type Cache struct {
	client   Client
	informer cache.SharedIndexInformer
	onChange func(name string)
}

// NewCache returns a cache that calls onChange after a Machine was added, changed or deleted.
func NewCache(client Client, onChange func(name string)) *Cache {
	informer := dynamicinformer.NewFilteredDynamicInformer(client.Dynamic, Resource, "", 0, nil, nil).Informer()
	return &Cache{client: client, informer: informer, onChange: onChange}
}

// Run waits for the CRD, and then watches Machines until ctx is cancelled. It may be called once.
func (c *Cache) Run(ctx context.Context) error {
	notify := func(object any) {
		if name, err := cache.DeletionHandlingMetaNamespaceKeyFunc(object); err == nil {
			c.onChange(name)
		}
	}
	handler := cache.ResourceEventHandlerFuncs{AddFunc: notify, DeleteFunc: notify, UpdateFunc: func(_, object any) { notify(object) }}
	if _, err := c.informer.AddEventHandler(handler); err != nil {
		return err
	}
	isServed := func() bool {
		_, err := c.client.Dynamic.Resource(Resource).List(ctx, metav1.ListOptions{Limit: 1})
		return !apierrors.IsNotFound(err)
	}
	if !delay.Until(ctx, time.Second, isServed) { // The informer would log an error for each attempt.
		return nil
	}
	c.informer.RunWithContext(ctx)
	return nil
}

// HasSynced reports whether the cache has been filled.
func (c *Cache) HasSynced() bool { return c.informer.HasSynced() }

// Get returns a copy of a Machine, or nil if there is none.
func (c *Cache) Get(name string) *Machine {
	item, _, _ := c.informer.GetStore().GetByKey(name) // Reading a cache cannot fail.
	object, ok := item.(*unstructured.Unstructured)
	if !ok {
		return nil
	}
	m, _ := FromUnstructured(object) // The CRD's schema admits only objects that can be decoded.
	return m
}

// List returns copies of all Machines, sorted by name.
func (c *Cache) List() []*Machine {
	var machines []*Machine
	for _, name := range slices.Sorted(slices.Values(c.informer.GetStore().ListKeys())) {
		if m := c.Get(name); m != nil {
			machines = append(machines, m)
		}
	}
	return machines
}
