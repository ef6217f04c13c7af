package kube

import (
	"context"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
)

// objectCache caches a cluster-scoped resource and reports changes. Unlike an informer, it keeps its content when the
// watch is replaced. It is a cache.ReflectorStore for one Reflector at a time.
type objectCache struct {
	onUpdate func(*unstructured.Unstructured)
	onDelete func(name string)
	objects  sync.Map // by name
	watchProgress
}

// startWatch fills the cache until stop is called. stop waits for the watch to end and is idempotent.
func (m *objectCache) startWatch(ctx context.Context, client dynamic.Interface, resource schema.GroupVersionResource, fields string) (stop func()) {
	source := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (apiruntime.Object, error) {
			if o.FieldSelector = fields; o.ResourceVersion == "0" { // "0" could return data older than the cache.
				o.ResourceVersion = ""
			}
			return client.Resource(resource).List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.FieldSelector = fields
			return client.Resource(resource).Watch(ctx, o)
		},
	}, client)
	r := cache.NewReflectorWithOptions(source, &unstructured.Unstructured{}, m, cache.ReflectorOptions{TypeDescription: resource.String()})
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { r.RunWithContext(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (m *objectCache) get(name string) *unstructured.Unstructured {
	o, _ := m.objects.Load(name)
	u, _ := o.(*unstructured.Unstructured)
	return u
}

func (m *objectCache) put(u *unstructured.Unstructured) (delta int) {
	if _, known := m.objects.Swap(u.GetName(), u); !known {
		delta = 1
	}
	m.onUpdate(u)
	return delta
}

func (m *objectCache) drop(name string) (delta int) {
	if _, known := m.objects.LoadAndDelete(name); known {
		delta = -1
	}
	m.onDelete(name)
	return delta
}

func (m *objectCache) Add(o any) error { return m.Update(o) }

func (m *objectCache) Update(o any) error {
	u := o.(*unstructured.Unstructured)
	m.recordWatchEvent(u.GetResourceVersion(), m.put(u))
	return nil
}

func (m *objectCache) Delete(o any) error {
	u := o.(*unstructured.Unstructured)
	m.recordWatchEvent(u.GetResourceVersion(), m.drop(u.GetName()))
	return nil
}

func (m *objectCache) Replace(all []any, version string) error {
	delta, listed := 0, map[any]bool{}
	for _, o := range all {
		u := o.(*unstructured.Unstructured)
		listed[u.GetName()] = true
		delta += m.put(u)
	}
	for name := range m.objects.Range {
		if !listed[name] {
			delta += m.drop(name.(string))
		}
	}
	m.recordWatchEvent(version, delta)
	return nil
}

func (m *objectCache) Resync() error { return nil }
