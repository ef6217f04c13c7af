package store

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// WithQuota returns p with a limit on the size of s: a request that could make
// it larger than limit bytes raises the NOSPACE alarm for member and is
// refused with ErrGRPCNoSpace. While the alarm is active the store itself
// refuses everything that grows; delete, compact, and then disarm it or let
// Relieve do so. A limit of 0 or less is none. AsEssential exempts a request.
//
// The check looks at the state before the request, so that requests in flight
// together may pass it by their own size.
func WithQuota(p Proposer, s *Store, limit int64, member uint64) Proposer {
	if limit <= 0 {
		return p
	}
	return &quota{Proposer: p, s: s, limit: limit, member: member}
}

type quota struct {
	Proposer
	s      *Store
	limit  int64
	member uint64
}

// Relieve ends the NOSPACE alarms of s when it has room again: when it takes less
// than nine tenths of limit. It reports whether it has ended them.
func Relieve(ctx context.Context, p Proposer, s *Store, limit int64) (bool, error) {
	alarms := s.view().listAlarms(pb.AlarmType_NOSPACE)
	if len(alarms) == 0 || s.Size() >= limit/10*9 {
		return false, nil
	}
	for _, a := range alarms {
		r := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}
		if res, err := p.Propose(ctx, &pb.InternalRaftRequest{Alarm: r}); err != nil || res.Err != nil {
			return false, cmp.Or(err, res.Err)
		}
	}
	return true, nil
}

// Full reports whether the NOSPACE alarm is active: nothing may grow.
func (s *Store) Full() bool { return s.view().alarmed(pb.AlarmType_NOSPACE) }

func (q *quota) Propose(ctx context.Context, r *pb.InternalRaftRequest) (Result, error) {
	if IsEssential(ctx) {
		return q.proposeEssential(ctx, r)
	}
	grows := r.Put != nil || r.LeaseGrant != nil || r.Txn != nil && puts(r.Txn)
	if !grows || q.s.Size()+int64(proto.Size(r))+versionCost <= q.limit {
		return q.Proposer.Propose(ctx, r)
	}
	if !q.s.view().alarmed(pb.AlarmType_NOSPACE) {
		if err := q.changeAlarm(ctx, pb.AlarmRequest_ACTIVATE, q.member); err != nil {
			return Result{}, err
		}
	}
	return Result{Err: rpctypes.ErrGRPCNoSpace, Revision: q.s.Revision()}, nil
}
