package encryption

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/store"
)

// Propose implements store.Proposer. The Secrets and application records that a transaction puts on success are stored
// under the key that is current when it commits, even if this peer lags behind a rotation. All other requests pass
// through.
func (k *Keyring) Propose(ctx context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if !slices.ContainsFunc(r.GetTxn().GetSuccess(), putsManagedValue) {
		return k.Proposer.Propose(ctx, r)
	}
	for {
		set, err := k.loadForWrite()
		if err != nil {
			return store.Result{}, err
		}
		guarded := proto.CloneOf(r)
		txn := guarded.Txn
		if err := k.applyCurrentKey(txn.Success, set.keys); err != nil {
			return store.Result{}, err
		}
		txn.Compare = append(txn.Compare, unchangedSince([]byte(seal.Key), set.revision))
		// This read tells a failure of the added comparison from a failure of the caller's.
		txn.Failure = append(txn.Failure, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(seal.Key), KeysOnly: true}}})
		result, err := k.Proposer.Propose(ctx, guarded)
		response, _ := result.Response.(*pb.TxnResponse)
		if err != nil || response == nil || response.Succeeded {
			return result, err
		}
		last := len(response.Responses) - 1
		var documentRevision int64
		if kvs := response.Responses[last].GetResponseRange().GetKvs(); len(kvs) > 0 {
			documentRevision = kvs[0].ModRevision
		}
		if documentRevision == set.revision {
			result.Response = &pb.TxnResponse{Header: response.Header, Responses: response.Responses[:last]}
			return result, nil
		}
	}
}

func putsManagedValue(op *pb.RequestOp) bool {
	put := op.GetRequestPut()
	return put != nil && security.RequiresEncryption(put.Key) && operatorProvider(put.Value) == ""
}

// applyCurrentKey encrypts the values in ops that are unencrypted or use an older key.
func (k *Keyring) applyCurrentKey(ops []*pb.RequestOp, keys seal.SecretKeys) error {
	for _, op := range ops {
		put := op.GetRequestPut()
		if !putsManagedValue(op) || !needsRewrite(put.Value, keys) {
			continue
		}
		plain, err := k.Decrypt(string(put.Key), put.Value)
		if err == nil {
			put.Value, err = keys[0].Encrypt(string(put.Key), plain)
		}
		if err != nil {
			return fmt.Errorf("encrypt %s with the current key: %w", put.Key, err)
		}
	}
	return nil
}

func unchangedSince(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}
}
