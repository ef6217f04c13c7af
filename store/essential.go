package store

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// essentialAttempts bounds how often an essential write starts again because another writer has raised the alarm first.
const essentialAttempts = 100

type essentialKey struct{}

// AsEssential marks the proposals made with the returned context as ones that must succeed while the store is full or the
// disks are nearly full. It is only for small and rare writes that root requests, such as a revocation.
func AsEssential(ctx context.Context) context.Context {
	return context.WithValue(ctx, essentialKey{}, true)
}

// IsEssential reports whether ctx comes from AsEssential.
func IsEssential(ctx context.Context) bool { return ctx.Value(essentialKey{}) != nil }

// proposeEssential lifts the NOSPACE alarms for the time of one write. An exception in the state machine would make the
// replicas of different releases diverge. Meanwhile each peer's quota still refuses the other writes that exceed it.
func (q *quota) proposeEssential(ctx context.Context, r *pb.InternalRaftRequest) (Result, error) {
	var lifted []uint64
	defer func() {
		for _, member := range lifted {
			// If this fails, the next write that exceeds a quota raises the alarm.
			_ = q.changeAlarm(context.WithoutCancel(ctx), pb.AlarmRequest_ACTIVATE, member)
		}
	}()
	for attempt := 1; ; attempt++ {
		result, err := q.Proposer.Propose(ctx, r)
		if err != nil || !errors.Is(result.Err, rpctypes.ErrGRPCNoSpace) || attempt == essentialAttempts {
			return result, err
		}
		for _, alarm := range q.s.view().listAlarms(pb.AlarmType_NOSPACE) {
			if !slices.Contains(lifted, alarm.MemberID) {
				lifted = append(lifted, alarm.MemberID)
			}
			if err := q.changeAlarm(ctx, pb.AlarmRequest_DEACTIVATE, alarm.MemberID); err != nil {
				return Result{}, err
			}
		}
	}
}

func (q *quota) changeAlarm(ctx context.Context, action pb.AlarmRequest_AlarmAction, member uint64) error {
	alarm := &pb.AlarmRequest{Action: action, MemberID: member, Alarm: pb.AlarmType_NOSPACE}
	_, err := q.Proposer.Propose(ctx, &pb.InternalRaftRequest{Alarm: alarm})
	return err
}
