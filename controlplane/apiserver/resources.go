package apiserver

import (
	"fmt"
	"sync"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/generic"
	kstorage "k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

// builtInResources is a RESTOptionsGetter that captures the storage of each built-in resource when upstream's registry
// creates it.
type builtInResources struct {
	next   generic.RESTOptionsGetter
	byName sync.Map // schema.GroupResource to kstorage.Interface
}

// capture returns a getter that passes requests on to next.
func (b *builtInResources) capture(next generic.RESTOptionsGetter) generic.RESTOptionsGetter {
	b.next = next
	return b
}

func (b *builtInResources) GetRESTOptions(name schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	o, err := b.next.GetRESTOptions(name, example)
	if err != nil {
		return o, err
	}
	decorate := o.Decorator
	o.Decorator = func(c *storagebackend.ConfigForResource, prefix string, key func(runtime.Object) (string, error), one, list func() runtime.Object,
		attrs kstorage.AttrFunc, triggers kstorage.IndexerFuncs, indexers *cache.Indexers,
	) (kstorage.Interface, factory.DestroyFunc, error) {
		s, destroy, err := decorate(c, prefix, key, one, list, attrs, triggers, indexers)
		if err == nil {
			b.byName.Store(name, s) // Upstream replaces some storages, such as that of ServiceAccounts, so the last one counts.
		}
		return s, destroy, err
	}
	return o, nil
}

func (b *builtInResources) get(name schema.GroupResource) (*objects.Resource, error) {
	s, _ := b.byName.Load(name)
	r, ok := s.(*objects.Resource)
	if !ok {
		return nil, fmt.Errorf("%s is not served from memory", name)
	}
	return r, nil
}

// sharedStorage is a RESTOptionsGetter that gives a second registry of a resource the storage of the first.
type sharedStorage struct{ resources *builtInResources }

func (s sharedStorage) GetRESTOptions(name schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	o, err := s.resources.next.GetRESTOptions(name, example)
	if err != nil {
		return o, err
	}
	o.CountMetricPollPeriod = 0
	if existing, ok := s.resources.byName.Load(name); ok {
		o.Decorator = func(*storagebackend.ConfigForResource, string, func(runtime.Object) (string, error), func() runtime.Object, func() runtime.Object,
			kstorage.AttrFunc, kstorage.IndexerFuncs, *cache.Indexers,
		) (kstorage.Interface, factory.DestroyFunc, error) {
			return existing.(kstorage.Interface), func() {}, nil
		}
	}
	return o, nil
}

// LastWrite returns the resource version at which an unfiltered informer has every write to a resource that this peer
// has applied. The informer's store reaches it without further writes. For the writes of the whole cluster, wait for a
// read index first. It fails for Events, custom resources and resources that are not served.
func (s *Server) LastWrite(name schema.GroupResource) (revision int64, err error) {
	r, err := s.resources.get(name)
	if err != nil {
		return 0, err
	}
	return r.LastWrite()
}
