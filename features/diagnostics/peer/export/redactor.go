package export

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/store"
)

// redactorTimeout leaves the daemon time to collect a report before the command gives up.
const redactorTimeout = 40 * time.Second

// LocalStore reads the store of a running peer. It needs no quorum.
type LocalStore struct{ *feature.Peer }

// NewRedactor returns a redactor that knows the cluster's secret values. It reads every Secret and pod. The redactor is
// never nil. An error means that it lacks some values.
func (l LocalStore) NewRedactor(ctx context.Context) (*redact.Redactor, error) {
	redactor := redact.New()
	_, err := l.AddSecrets(ctx, redactor, 0)
	return redactor, err
}

// AddSecrets adds the secret values that were written at or after a revision, and returns the revision for the next call.
func (l LocalStore) AddSecrets(ctx context.Context, redactor *redact.Redactor, from int64) (next int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, redactorTimeout)
	defer cancel() // This stops the clients of KMS plugins.
	current, err := l.current(ctx)
	if err != nil {
		return from, err
	}
	next = current.Revision() + 1
	objects := NewObjectReader(ctx, l.Config, RangeOver(current))
	objects.MinRevision = from
	return next, supportbundle.AddSecrets(ctx, redactor, objects, l.Config)
}

// Objects returns a reader that works until ctx ends. The caller must cancel ctx.
func (l LocalStore) Objects(ctx context.Context) (*supportbundle.ObjectReader, error) {
	current, err := l.current(ctx)
	if err != nil {
		return nil, err
	}
	return NewObjectReader(ctx, l.Config, RangeOver(current)), nil
}

func (l LocalStore) current(ctx context.Context) (*store.Store, error) {
	if l.API.Published() {
		return l.Store, nil
	}
	state, err := l.Raft.LocalState(ctx) // The store may not have applied the Raft log yet.
	if err != nil {
		return nil, err
	}
	return state.Store, nil
}

// RangeOver returns the function that reads a store.
func RangeOver(s *store.Store) supportbundle.RangeFunc {
	return func(_ context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) { return s.Range(request) }
}

// NewObjectReader returns a reader that decrypts with the cluster's and the operator's keys, until ctx ends.
func NewObjectReader(ctx context.Context, cfg peer.Config, read supportbundle.RangeFunc) *supportbundle.ObjectReader {
	decrypter := sync.OnceValue(func() func(string, []byte) ([]byte, error) {
		var document []byte // Without the document, this peer's own copy of the keys is used.
		if found, err := read(ctx, &pb.RangeRequest{Key: []byte(seal.Key), Serializable: true}); err == nil && len(found.Kvs) > 0 {
			document = found.Kvs[0].Value
		}
		return snapshotkeys.Decrypter(ctx, cfg, document, nil)
	})
	return &supportbundle.ObjectReader{Range: read, Decrypt: func(key string, stored []byte) ([]byte, error) { return decrypter()(key, stored) }}
}
