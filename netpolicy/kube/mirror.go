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

// mirror has the objects of a resource without namespaces, and tells what changes. Unlike an informer it outlives its watch.
// It is a cache.ReflectorStore for one Reflector at a time.
type mirror struct {
	set     func(*unstructured.Unstructured)
	gone    func(name string)
	objects sync.Map // by name
	progress
}

// follow fills the mirror until stop, which waits for the end and may be called again.
func (m *mirror) follow(ctx context.Context, client dynamic.Interface, resource schema.GroupVersionResource, fields string) (stop func()) {
	source := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (apiruntime.Object, error) {
			if o.FieldSelector = fields; o.ResourceVersion == "0" { // any version may be older than what the mirror has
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

func (m *mirror) get(name string) *unstructured.Unstructured {
	o, _ := m.objects.Load(name)
	u, _ := o.(*unstructured.Unstructured)
	return u
}

func (m *mirror) put(u *unstructured.Unstructured) (more int) {
	if _, known := m.objects.Swap(u.GetName(), u); !known {
		more = 1
	}
	m.set(u)
	return more
}

func (m *mirror) drop(name string) (more int) {
	if _, known := m.objects.LoadAndDelete(name); known {
		more = -1
	}
	m.gone(name)
	return more
}

func (m *mirror) Add(o any) error { return m.Update(o) }

func (m *mirror) Update(o any) error {
	u := o.(*unstructured.Unstructured)
	m.took(u.GetResourceVersion(), m.put(u))
	return nil
}

func (m *mirror) Delete(o any) error {
	u := o.(*unstructured.Unstructured)
	m.took(u.GetResourceVersion(), m.drop(u.GetName()))
	return nil
}

func (m *mirror) Replace(all []any, version string) error {
	more, listed := 0, map[any]bool{}
	for _, o := range all {
		u := o.(*unstructured.Unstructured)
		listed[u.GetName()] = true
		more += m.put(u)
	}
	for name := range m.objects.Range {
		if !listed[name] {
			more += m.drop(name.(string))
		}
	}
	m.took(version, more)
	return nil
}

func (m *mirror) Resync() error { return nil }
