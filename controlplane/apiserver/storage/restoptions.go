package storage

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/registry/generic"
	kstorage "k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

// Wrap makes g's resources live in the Backend. Those that g would give a watch
// cache are listed and watched by package objects.
func (b *Backend) Wrap(g generic.RESTOptionsGetter) generic.RESTOptionsGetter {
	return &getter{b: b, next: g}
}

type getter struct {
	b    *Backend
	next generic.RESTOptionsGetter
}

func (g *getter) GetRESTOptions(r schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	o, err := g.next.GetRESTOptions(r, example)
	if err != nil {
		return o, err
	}
	o.Decorator = g.b.decorator(cached(o.Decorator))
	return o, nil
}

// cached says whether d puts a watch cache before the storage: upstream knows
// two decorators, and the one without is a plain function.
func cached(d generic.StorageDecorator) bool {
	return reflect.ValueOf(d).Pointer() != reflect.ValueOf(generic.UndecoratedStorage).Pointer()
}

func (b *Backend) decorator(withCache bool) generic.StorageDecorator {
	return func(
		c *storagebackend.ConfigForResource,
		prefix string,
		_ func(runtime.Object) (string, error),
		newFunc, newListFunc func() runtime.Object,
		attrs kstorage.AttrFunc,
		triggers kstorage.IndexerFuncs,
		_ *cache.Indexers,
	) (kstorage.Interface, factory.DestroyFunc, error) {
		b.keyPrefixes.LoadOrStore(c.GroupResource, path.Join("/", c.Prefix, prefix)) // A CRD must not hide a built-in resource.
		raw, destroy, err := b.Storage(c, newFunc, newListFunc, prefix)
		if err != nil || !withCache {
			return raw, destroy, err
		}
		front, err := objects.New(objects.Config{
			Source: b.Source(), Storage: raw, Prefix: c.Prefix, ResourcePrefix: prefix, Codec: c.Codec, Transformer: transformerOf(c),
			Name: c.GroupResource, New: newFunc, Attrs: attrs, Triggers: triggers, Decorated: decorated[c.GroupResource],
			Defined: func() int64 { return b.definedAt(c) }, StopsOnRedefinition: true,
			NeedsDecorator: needsDecorator, Table: b.tableConvertor(c, newFunc()),
		})
		if err != nil {
			destroy()
			return nil, nil, err
		}
		if c.GroupResource == namespacesResource {
			b.namespaces.Store(&namespaceStorage{storage: front, newObject: newFunc, rootPrefix: c.Prefix, resourcePrefix: prefix})
		}
		return front, func() {
			front.Stop()
			destroy()
		}, nil
	}
}

// decorated are the resources whose registry gives defaults to what it has read. Nothing tells the storage of that: a test
// compares this with upstream's source.
var decorated = map[schema.GroupResource]bool{{Resource: "services"}: true, {Resource: "persistentvolumeclaims"}: true}

// definitionKey is the store key of a custom resource's CRD.
func definitionKey(c *storagebackend.ConfigForResource) string {
	return path.Join("/", c.Prefix, "apiextensions.k8s.io/customresourcedefinitions", c.GroupResource.String())
}

// definedAt is the revision of a custom resource's definition, and 0 for one that is built in.
func (b *Backend) definedAt(c *storagebackend.ConfigForResource) int64 {
	resp, err := b.store.Range(&pb.RangeRequest{Key: []byte(definitionKey(c))})
	switch {
	case err != nil:
		return b.store.Revision()
	case len(resp.Kvs) == 0:
		return 0
	}
	return resp.Kvs[0].ModRevision
}

// Source is what the lists and watches of all resources are answered from.
func (b *Backend) Source() objects.Source {
	fresh := func(ctx context.Context) error {
		if err := b.readIndex(ctx); err != nil {
			return asStatus(ctx, err, false)
		}
		return nil
	}
	return objects.Source{Store: b.store, Fresh: fresh, Led: b.leader.lately, Watchable: b.leader.watchable, Budget: b.budget, Schemes: b.schemes}
}

func transformerOf(c *storagebackend.ConfigForResource) value.Transformer {
	if c.Transformer == nil {
		return identity.NewEncryptCheckTransformer()
	}
	return c.Transformer
}

// Storage is upstream's etcd3 store for one resource on the Backend, and what
// ends it, which may be called more than once: registries share storage among
// subresources.
func (b *Backend) Storage(c *storagebackend.ConfigForResource, newFunc, newListFunc func() runtime.Object, prefix string) (kstorage.Interface, factory.DestroyFunc, error) {
	client, closeClient := b.Client()
	client.KV = etcd3.NewETCDLatencyTracker(client.KV)
	if b.fenceCreates {
		client.Kubernetes = fencedClient{direct: &direct{b: b, kv: &kvClient{b: b}}, resource: c.GroupResource, keyPrefix: path.Join("/", c.Prefix, prefix) + "/"}
	}

	transformer := transformerOf(c)
	versioner := kstorage.APIObjectVersioner{}
	decoder := etcd3.NewDefaultDecoder(c.Codec, versioner)
	unsafeDelete := utilfeature.DefaultFeatureGate.Enabled(features.AllowUnsafeMalformedObjectDeletion)
	if unsafeDelete {
		transformer = etcd3.WithCorruptObjErrorHandlingTransformer(transformer)
		decoder = etcd3.WithCorruptObjErrorHandlingDecoder(decoder)
	}
	s, err := etcd3.New(client, b, c.Codec, newFunc, newListFunc, c.Prefix, prefix, c.GroupResource, transformer, c.LeaseManagerConfig, decoder, versioner)
	if err != nil {
		closeClient()
		return nil, nil, fmt.Errorf("storage of %s: %w", c.GroupResource, err)
	}
	var once sync.Once
	destroy := func() {
		once.Do(func() {
			s.Close()
			closeClient()
		})
	}
	if unsafeDelete {
		return etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s, c.GroupResource), destroy, nil
	}
	return s, destroy, nil
}
