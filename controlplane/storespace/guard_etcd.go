package storespace

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/store"
)

// EtcdProposer guards the writes of the etcd API, and refuses them with the code ResourceExhausted. It ignores the
// quota, for which etcd's clients expect the NOSPACE alarm.
func (g *Guard) EtcdProposer(next store.Proposer) store.Proposer { return etcdProposer{next, g} }

// EtcdLeaser is like EtcdProposer, for new etcd leases.
func (g *Guard) EtcdLeaser(next store.Leaser) store.Leaser { return etcdLeaser{next, g} }

type etcdProposer struct {
	store.Proposer
	guard *Guard
}

func (p etcdProposer) Propose(ctx context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if err := p.admit(ctx, r); err != nil {
		return store.Result{}, err
	}
	return p.Proposer.Propose(ctx, r)
}

func (p etcdProposer) admit(ctx context.Context, r *pb.InternalRaftRequest) error {
	u := p.guard.Memory.usage()
	budget := p.guard.currentBudget(u)
	if u.memoryPressure() == noPressure {
		return nil
	}
	err := budget.admit(ctx, p.guard.Memory.Store, putsOf(r.Put, r.Txn), ordinaryAllowance(budget.level))
	switch {
	case errors.Is(err, errTooFast):
		return exhausted(u.shortage() + " and limits the rate of updates")
	case err != nil, r.LeaseGrant != nil, r.AuthUserAdd != nil, r.AuthRoleAdd != nil, r.AuthRoleGrantPermission != nil:
		return exhausted(u.refusal())
	}
	return nil
}

type etcdLeaser struct {
	store.Leaser
	guard *Guard
}

func (l etcdLeaser) Grant(ctx context.Context, id, ttl int64) (*pb.LeaseGrantResponse, error) {
	if u := l.guard.Memory.usage(); u.memoryPressure() != noPressure {
		return nil, exhausted(u.refusal())
	}
	return l.Leaser.Grant(ctx, id, ttl)
}

func exhausted(message string) error {
	return status.Error(codes.ResourceExhausted, "etcdserver: "+message)
}
