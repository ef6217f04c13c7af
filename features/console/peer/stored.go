package peer

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
)

// stored has a summary of each object under a prefix of the store, in the order of the keys. Unlike an informer, it needs
// neither a quorum nor a running API server, and costs nothing while no console is open.
type stored[T any] []storedItem[T]

type storedItem[T any] struct {
	key      []byte
	revision int64
	summary  *T
}

type objectSource = func(context.Context) (*supportbundle.ObjectReader, error)

// readStored reads /registry/PATH/, and fetches only the objects that have changed since previous was read. If some cannot
// be read, it returns the others with an error. summarize returns nil for an object of another type.
func readStored[T any](ctx context.Context, source objectSource, path string, previous stored[T], summarize func(runtime.Object) *T) (stored[T], error) {
	objects, err := source(ctx)
	if err != nil {
		return nil, err
	}
	prefix := "/registry/" + path
	found, err := objects.Range(ctx, &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0"), KeysOnly: true, Serializable: true})
	if err != nil {
		return nil, fmt.Errorf("read the store: %w", err)
	}
	var firstErr error
	current := make(stored[T], 0, len(found.Kvs))
	for _, kv := range found.Kvs {
		for len(previous) > 0 && bytes.Compare(previous[0].key, kv.Key) < 0 {
			previous = previous[1:]
		}
		if len(previous) > 0 && previous[0].revision == kv.ModRevision && bytes.Equal(previous[0].key, kv.Key) {
			current = append(current, previous[0])
			continue
		}
		changed, err := objects.Range(ctx, &pb.RangeRequest{Key: kv.Key, Serializable: true})
		if err != nil {
			return nil, fmt.Errorf("read the store: %w", err)
		}
		if len(changed.Kvs) == 0 { // It has just been deleted.
			continue
		}
		kv = changed.Kvs[0]
		object, err := objects.Decode(string(kv.Key), kv.Value)
		if err != nil {
			firstErr = cmp.Or(firstErr, fmt.Errorf("read %s: %w", kv.Key, err))
		} else if summary := summarize(object); summary != nil {
			current = append(current, storedItem[T]{slices.Clone(kv.Key), kv.ModRevision, summary})
		}
	}
	return current, firstErr
}
