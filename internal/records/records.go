// Package records stores JSON values in the replicated store, for control-plane state that is not a Kubernetes object.
package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/store"
)

// Store reads from the local replica and writes through Raft. Call ReadIndex first for a linearizable read.
type Store struct {
	Local *store.Store
	store.Proposer
}

// Version identifies one revision of a key. Revision is 0 if the key does not exist.
type Version struct {
	Key      string
	Revision int64
}

// ErrChanged means that a write was rejected because a guarded key had changed.
var ErrChanged = errors.New("the value was changed concurrently: try again")

// Get decodes a key into v and returns its version. It leaves v unchanged if the key does not exist. v may be nil.
func (s Store) Get(key string, v any) (Version, error) {
	r, err := s.Local.Range(&pb.RangeRequest{Key: []byte(key)})
	if err != nil || len(r.Kvs) == 0 {
		return Version{Key: key}, err
	}
	if v != nil {
		if err := json.Unmarshal(r.Kvs[0].Value, v); err != nil {
			return Version{}, fmt.Errorf("%s in the store is damaged: %w", key, err)
		}
	}
	return Version{key, r.Kvs[0].ModRevision}, nil
}

// rangeEnd returns the first key after all keys with the prefix dir, which ends with a slash.
func rangeEnd(dir string) []byte { return []byte(strings.TrimSuffix(dir, "/") + "0") }

// List returns the values under the prefix dir, indexed by the rest of their keys.
func List[T any](s Store, dir string) (map[string]T, error) {
	r, err := s.Local.Range(&pb.RangeRequest{Key: []byte(dir), RangeEnd: rangeEnd(dir)})
	if err != nil {
		return nil, err
	}
	out := make(map[string]T, len(r.Kvs))
	for _, kv := range r.Kvs {
		var v T
		if err := json.Unmarshal(kv.Value, &v); err != nil {
			return nil, fmt.Errorf("%s in the store is damaged: %w", kv.Key, err)
		}
		out[string(kv.Key[len(dir):])] = v
	}
	return out, nil
}

// Write atomically sets all values, provided that the guarded keys still have the given versions. A nil value deletes
// its key.
func (s Store) Write(ctx context.Context, values map[string]any, guards ...Version) error {
	t := &pb.TxnRequest{}
	for _, g := range guards {
		t.Compare = append(t.Compare, &pb.Compare{Key: []byte(g.Key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: g.Revision}})
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)}}}
		if v := values[key]; v != nil {
			b, err := json.Marshal(v)
			if err != nil {
				return fmt.Errorf("encode %s: %w", key, err)
			}
			op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: b}}
		}
		t.Success = append(t.Success, op)
	}
	res, err := s.Propose(ctx, &pb.InternalRaftRequest{Txn: t})
	if err = errors.Join(err, res.Err); err != nil {
		return fmt.Errorf("write to the store: %w: see `controld status`", err)
	}
	if r, ok := res.Response.(*pb.TxnResponse); !ok || !r.Succeeded {
		return ErrChanged
	}
	return nil
}

// Changes returns a channel that signals whenever a key under dir may have changed, until ctx ends. Signals are
// coalesced.
func (s Store) Changes(ctx context.Context, dir string) <-chan struct{} {
	out := make(chan struct{}, 1)
	watch := func() *store.Watcher {
		w, _ := s.Local.Watch(store.WatchOptions{Key: []byte(dir), RangeEnd: rangeEnd(dir)}) // A watch from the current revision cannot fail.
		return w
	}
	w := watch()
	go func() {
		defer func() { w.Close() }()
		for {
			select {
			case <-ctx.Done():
				return
			case <-w.Ready():
			}
			b, err := w.Next()
			if err != nil { // The watcher fell behind, or a snapshot was installed.
				w.Close()
				w = watch()
			}
			if err != nil || len(b.Events) > 0 {
				select {
				case out <- struct{}{}:
				default:
				}
			}
		}
	}()
	return out
}
