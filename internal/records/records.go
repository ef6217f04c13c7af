// Package records keeps what the peers agree on beside Kubernetes' objects: JSON under keys of the store.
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

// Store is read as this peer has it; who needs the newest calls ReadIndex first.
type Store struct {
	Local *store.Store
	store.Proposer
}

// Version names one state of a key. Revision 0: it does not exist.
type Version struct {
	Key      string
	Revision int64
}

// ErrChanged says that a write was not made, since somebody else was faster.
var ErrChanged = errors.New("somebody else has changed it meanwhile: try again")

// Get reads a key into v, which stays as it is where there is none. With nil it tells the version alone.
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

// end is the first key behind a directory, whose name ends with a slash.
func end(dir string) []byte { return []byte(strings.TrimSuffix(dir, "/") + "0") }

// List reads the keys of a directory, by what follows its name.
func List[T any](s Store, dir string) (map[string]T, error) {
	r, err := s.Local.Range(&pb.RangeRequest{Key: []byte(dir), RangeEnd: end(dir)})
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

// Write sets all keys or none, while those of guards are as they were read. nil deletes a key.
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

// Changes has a value when something in a directory may have changed since the call or the last value, until ctx ends.
func (s Store) Changes(ctx context.Context, dir string) <-chan struct{} {
	out := make(chan struct{}, 1)
	watch := func() *store.Watcher {
		w, _ := s.Local.Watch(store.WatchOptions{Key: []byte(dir), RangeEnd: end(dir)}) // from now on, which is never compacted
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
			if err != nil { // it fell behind, or a snapshot was installed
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
