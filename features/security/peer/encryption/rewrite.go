package encryption

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/controlplane/seal"
)

// concurrentRewrites lets rewrites share disk syncs without crowding out the clients' writes.
const concurrentRewrites = 8

var errStoreNearlyFull = errors.New("rewriting Secrets is paused because the store is over 90% of its quota: it continues when a compaction has made room; delete objects if this lasts longer than ten minutes")

// nearlyFull keeps the rewrite, whose old versions stay until the next compaction, from raising the NOSPACE alarm.
func (m *Manager) nearlyFull() bool { return m.Keyring.Store.Size() > m.Quota/10*9 }

// rewriteValues encrypts all values with the current key. It works on the store, so that admission webhooks can neither
// reject nor change a Secret.
func (m *Manager) rewriteValues(ctx context.Context, keys seal.SecretKeys) error {
	values, err := ProtectedValues(m.Keyring.Store, 0)
	if err != nil {
		return err
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentRewrites)
	for _, kv := range values {
		if groupCtx.Err() == nil && needsRewrite(kv.Value, keys) {
			group.Go(func() error { return m.rewriteValue(groupCtx, kv) })
		}
	}
	return errors.Join(group.Wait(), ctx.Err())
}

func (m *Manager) rewriteValue(ctx context.Context, kv *mvccpb.KeyValue) error {
	if m.nearlyFull() {
		return errStoreNearlyFull
	}
	if _, err := m.Keyring.Decrypt(string(kv.Key), kv.Value); err != nil {
		return nil // Status reports this value, which must not hold up the others.
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	// The Keyring applies the current key. If the comparison fails, a client has written the value with that key.
	result, err := m.Keyring.Propose(ctx, &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{unchangedSince(kv.Key, kv.ModRevision)},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: kv.Key, Value: kv.Value, Lease: kv.Lease}}}},
	}})
	if err = errors.Join(err, result.Err); err != nil {
		return fmt.Errorf("rewrite %s: %w", kv.Key, err)
	}
	return nil
}
