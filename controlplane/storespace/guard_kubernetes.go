package storespace

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/store"
)

// KubernetesProposer guards the writes of the Kubernetes API. Like an exceeded ResourceQuota, a refusal has the status
// Forbidden, on which controllers back off and nodes do not change their peer.
func (g *Guard) KubernetesProposer(next store.Proposer) store.Proposer {
	return kubernetesProposer{next, g}
}

type kubernetesProposer struct {
	store.Proposer
	guard *Guard
}

func (p kubernetesProposer) Propose(ctx context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if err := p.admit(ctx, r); err != nil {
		return store.Result{Err: err}, nil
	}
	if info, ok := request.RequestInfoFrom(ctx); ok && definesCRD(ctx, info) {
		return p.proposeCRD(ctx, info, r)
	}
	return p.Proposer.Propose(ctx, r)
}

func (p kubernetesProposer) admit(ctx context.Context, r *pb.InternalRaftRequest) error {
	u, s := p.guard.Memory.usage(), p.guard.Memory.Store
	budget := p.guard.currentBudget(u)
	if budget == nil {
		return nil
	}
	who, hasUser := request.UserFrom(ctx)
	info, hasInfo := request.RequestInfoFrom(ctx)
	if !hasUser || !hasInfo { // The API server writes its own endpoint, and deletes the objects of a deleted CRD.
		return nil
	}
	// An eviction relies on a replacement, which would be refused. Drains wait on this status, as for a disruption budget.
	if info.Resource == "pods" && info.Subresource == "eviction" {
		return apierrors.NewTooManyRequests("the pod would not be replaced, because "+u.refusal(), 0)
	}
	err := budget.admit(ctx, s, putsOf(r.Put, r.Txn), allowanceFor(budget.level, who, info))
	switch {
	case errors.Is(err, errTooFast):
		return apierrors.NewTooManyRequests(u.shortage()+" and limits the rate of updates", 1)
	case err != nil && !conflicts(s, r.Txn):
		return apierrors.NewForbidden(groupResource(info), info.Name, errors.New(u.refusal()))
	}
	return nil
}

// conflicts reports whether an optimistic write expects another revision than the stored one. It will store nothing,
// and its client relies on the answer AlreadyExists, NotFound or Conflict.
func conflicts(s *store.Store, txn *pb.TxnRequest) bool {
	if len(txn.GetCompare()) == 0 { // The first comparison is that of the written key.
		return false
	}
	expected, stored := txn.Compare[0].GetModRevision(), storedVersion(s, txn.Compare[0].Key)
	if stored == nil {
		return expected != 0
	}
	return expected < stored.ModRevision()
}

func groupResource(info *request.RequestInfo) schema.GroupResource {
	return schema.GroupResource{Group: info.APIGroup, Resource: info.Resource}
}
