package storage

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
	"github.com/tripod-cluster/tripod/store"
)

// StoredSize returns the size of an object in this peer's store, in bytes. It returns 0 if the object does not exist, or
// is a custom resource whose kind has not been used yet.
func (b *Backend) StoredSize(resource schema.GroupResource, namespace, name string) (size int) {
	prefix, ok := b.keyPrefixes.Load(resource)
	if !ok {
		return 0
	}
	if namespace != "" && resource != (schema.GroupResource{Resource: "namespaces"}) {
		name = namespace + "/" + name
	}
	// The request itself reports a store that cannot be read.
	_ = b.store.Scan([]byte(prefix.(string)+"/"+name), nil, 0, func(v *store.Version) bool {
		size = v.ValueLen()
		return false
	})
	return size
}

// reserveList reserves the memory in which upstream's storage will decode a part of a list, or of a watch's initial state.
func reserveList(ctx context.Context, part *pb.RangeResponse) error {
	size := 0
	for _, kv := range part.Kvs {
		size += len(kv.Value)
	}
	if err := requestmemory.ReserveBuffered(ctx, len(part.Kvs), size); err != nil {
		return err
	}
	return requestmemory.ReserveWholeList(ctx, size)
}

// reserveBatch reserves the memory in which upstream's storage will buffer the changes for a watch.
func reserveBatch(ctx context.Context, batch store.Batch) error {
	size := 0
	for _, e := range batch.Events {
		size += len(e.Kv.GetValue()) + len(e.PrevKv.GetValue())
	}
	return requestmemory.ReserveBuffered(ctx, len(batch.Events), size)
}
