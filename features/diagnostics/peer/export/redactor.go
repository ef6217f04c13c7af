package export

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/store"
)

// redactorTimeout leaves the daemon time to collect a report before reportFromDaemon gives up.
const redactorTimeout = 40 * time.Second

// NewRedactor returns a redactor that knows the cluster's secret values. It needs no quorum, and reads every Secret and
// pod. The redactor is never nil. An error means that it lacks some values.
func (r Reporter) NewRedactor(ctx context.Context) (*redact.Redactor, error) {
	ctx, cancel := context.WithTimeout(ctx, redactorTimeout)
	defer cancel() // This stops the clients of KMS plugins.
	objects := r.Store
	if !r.API.Published() { // The store may not have applied the Raft log yet.
		state, err := r.Raft.LocalState(ctx)
		if err != nil {
			return redact.New(), err
		}
		objects = state.Store
	}
	return supportbundle.NewRedactor(ctx, newObjectReader(ctx, r.Config, rangeOver(objects)), r.Config)
}

// offlineNodesAndRedactor returns the stored Nodes, and a redactor that knows all secret values, while controld is stopped.
func offlineNodesAndRedactor(ctx context.Context, cfg peer.Config) ([]*corev1.Node, *redact.Redactor, error) {
	state, err := supportbundle.ReadRaftCopy(filepath.Join(cfg.StateDir, "raft"))
	if err != nil {
		return nil, nil, err
	}
	objects := newObjectReader(ctx, cfg, rangeOver(state.Store))
	nodes, err := objects.Nodes(ctx)
	if err != nil {
		return nil, nil, err
	}
	redactor, err := supportbundle.NewRedactor(ctx, objects, cfg)
	return nodes, redactor, err
}

func rangeOver(s *store.Store) supportbundle.RangeFunc {
	return func(_ context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) { return s.Range(request) }
}

// newObjectReader returns a reader that decrypts with the cluster's and the operator's keys, until ctx ends.
func newObjectReader(ctx context.Context, cfg peer.Config, read supportbundle.RangeFunc) *supportbundle.ObjectReader {
	decrypter := sync.OnceValue(func() func(string, []byte) ([]byte, error) {
		var document []byte // Without the document, this peer's own copy of the keys is used.
		if found, err := read(ctx, &pb.RangeRequest{Key: []byte(seal.Key), Serializable: true}); err == nil && len(found.Kvs) > 0 {
			document = found.Kvs[0].Value
		}
		return snapshotkeys.Decrypter(ctx, cfg, document, nil)
	})
	return &supportbundle.ObjectReader{Range: read, Decrypt: func(key string, stored []byte) ([]byte, error) { return decrypter()(key, stored) }}
}
