package storage

import (
	"context"
	"path"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/store"
)

// This file finds out from the store's keys which resources have objects. A request would make the API server build the
// schemas, validators and storage of a custom resource.

var crdResource = schema.GroupResource{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions"}

// Stores reports whether a resource is built in or has a CRD.
func (b *Backend) Stores(resource schema.GroupResource) bool { return len(b.prefixesOf(resource)) > 0 }

// IsUnused reports whether the Backend stores a resource, and this peer has no object of it.
func (b *Backend) IsUnused(resource schema.GroupResource) bool {
	prefixes := b.prefixesOf(resource)
	return len(prefixes) > 0 && !slices.ContainsFunc(prefixes, b.mayHaveKeys)
}

// AwaitUse returns when IsUnused may have become false, or when ctx ends.
func (b *Backend) AwaitUse(ctx context.Context, resource schema.GroupResource) {
	ready := store.NewReadyList()
	for _, prefix := range b.prefixesOf(resource) {
		watcher, err := b.store.Watch(store.WatchOptions{Key: []byte(prefix), RangeEnd: prefixEnd(prefix), NoDelete: true, Ready: ready})
		if err != nil {
			return
		}
		defer watcher.Close()
	}
	if b.IsUnused(resource) {
		select {
		case <-ready.Wake():
		case <-ctx.Done():
		}
	}
}

// UsedIn returns the resources that have an object in a namespace. It sees every write that was acknowledged before the
// call, also that of a CRD which discovery does not show yet. Events are reported only in the core group.
func (b *Backend) UsedIn(ctx context.Context, namespace string) (sets.Set[schema.GroupResource], error) {
	if err := b.readIndex(ctx); err != nil {
		return nil, asStatus(ctx, err, false)
	}
	used := sets.New[schema.GroupResource]()
	for resource, prefix := range b.keyPrefixes.Range {
		if b.mayHaveKeys(prefix.(string) + "/" + namespace + "/") {
			used.Insert(resource.(schema.GroupResource))
		}
	}
	crds, served := b.prefixOf(crdResource)
	if !served {
		return used, nil
	}
	err := b.store.Scan([]byte(crds), prefixEnd(crds), 0, func(v *store.Version) bool {
		resource := schema.ParseGroupResource(strings.Clone(strings.TrimPrefix(v.Key(), crds)))
		if b.mayHaveKeys(customPrefix(crds, resource) + namespace + "/") {
			used.Insert(resource)
		}
		return true
	})
	return used, err
}

// prefixesOf returns two prefixes for a CRD that has the name of a built-in resource, and otherwise at most one.
func (b *Backend) prefixesOf(resource schema.GroupResource) (prefixes []string) {
	builtIn := resource
	if resource == (schema.GroupResource{Group: "events.k8s.io", Resource: "events"}) {
		builtIn.Group = "" // Both groups serve the same objects.
	}
	if prefix, ok := b.prefixOf(builtIn); ok {
		prefixes = append(prefixes, prefix)
	}
	if crds, served := b.prefixOf(crdResource); served && b.mayExist([]byte(crds+resource.String()), nil) {
		prefixes = append(prefixes, customPrefix(crds, resource))
	}
	return slices.Compact(prefixes)
}

// prefixOf returns the key prefix, with a trailing slash, of a resource whose storage has been built.
func (b *Backend) prefixOf(resource schema.GroupResource) (string, bool) {
	prefix, ok := b.keyPrefixes.Load(resource)
	if !ok {
		return "", false
	}
	return prefix.(string) + "/", true
}

// customPrefix derives the key prefix of a custom resource from that of the CRDs. Both are ROOT/GROUP/RESOURCE/.
func customPrefix(crds string, resource schema.GroupResource) string {
	return path.Join(crds, "../..", resource.Group, resource.Resource) + "/"
}

func (b *Backend) mayHaveKeys(prefix string) bool {
	return b.mayExist([]byte(prefix), prefixEnd(prefix))
}

// mayExist also returns true if the store cannot be read, so that the caller sends a request and gets its error.
func (b *Backend) mayExist(key, end []byte) (found bool) {
	err := b.store.Scan(key, end, 0, func(*store.Version) bool {
		found = true
		return false
	})
	return found || err != nil
}

func prefixEnd(prefix string) []byte { return []byte(clientv3.GetPrefixRangeEnd(prefix)) }
