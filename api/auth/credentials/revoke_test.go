package credentials

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

// contendedProposer lets another writer go first whenever the alarm is off, up to a number of times.
type contendedProposer struct {
	store.Proposer
	local *store.Store
	times int
	write func()
}

func (p *contendedProposer) Propose(ctx context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if r.Txn != nil && !p.local.Full() && p.times > 0 {
		p.times--
		p.write()
	}
	return p.Proposer.Propose(ctx, r)
}

func TestProperty_RevocationSucceedsInAFullStore(t *testing.T) {
	property.Check(t, 20, func(t *rapid.T) {
		const limit = 1
		l, ctx := newLedger(t), t.Context()
		local, replicate := l.Records.Local, l.Records.Proposer
		otherPeer := l.Records
		otherPeer.Proposer = store.WithQuota(replicate, local, limit, 2)
		wantRefusal := func() {
			if err := otherPeer.Write(ctx, map[string]any{"/other": 1}); !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
				t.Fatalf("got %v for an ordinary write, want a refusal", err)
			}
		}
		wantRefusal()
		contended := &contendedProposer{Proposer: replicate, local: local, times: rapid.IntRange(0, 20).Draw(t, "lost races"), write: wantRefusal}
		l.Records.Proposer = store.WithQuota(contended, local, limit, 1)

		must(t, l.Revoke(ctx, "ann"))
		if err := Check(l.Records, Identity{User: "ann"}); !errors.Is(err, ErrRevoked) {
			t.Fatalf("got %v, want the certificate revoked", err)
		}
		if alarms := local.Alarms(); len(alarms) != 1 || alarms[0].MemberID != 2 {
			t.Fatalf("got the alarms %v, want that of the other peer again", alarms)
		}
	})
}
