package etcdapi

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// These methods name no key, so the caller's role is the only check. The list is deliberately not read from guards.
func TestMethodsWithoutKeys_RequireAUserOrRoot(t *testing.T) {
	g := newAuthRig(t, nil)
	tokens := map[string]string{"alice": g.login(t, "alice"), "root": g.login(t, "root")}
	// refusal returns the authorization error of a call. Other errors, such as for an empty request, come after that check.
	refusal := func(user, method string, request proto.Message) error {
		ctx, cancel := context.WithCancel(testContext(t))
		defer cancel()
		if user != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, tokens[user])
		}
		// On the wire, a unary call is a stream with one response.
		stream, err := g.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err != nil {
			t.Fatal(err)
		}
		_ = stream.SendMsg(request) // RecvMsg returns the status
		err = rpctypes.Error(stream.RecvMsg(&emptypb.Empty{}))
		for _, denied := range []error{rpctypes.ErrUserEmpty, rpctypes.ErrPermissionDenied, rpctypes.ErrInvalidAuthToken} {
			if errors.Is(err, denied) {
				return err
			}
		}
		return nil
	}
	for _, c := range []struct {
		method   string
		request  proto.Message
		rootOnly bool
	}{
		{pb.KV_Compact_FullMethodName, &pb.CompactionRequest{}, true},
		{pb.Cluster_MemberAdd_FullMethodName, &pb.MemberAddRequest{}, true},
		{pb.Cluster_MemberRemove_FullMethodName, &pb.MemberRemoveRequest{}, true},
		{pb.Cluster_MemberUpdate_FullMethodName, &pb.MemberUpdateRequest{}, true},
		{pb.Cluster_MemberPromote_FullMethodName, &pb.MemberPromoteRequest{}, true},
		{pb.Maintenance_Defragment_FullMethodName, &pb.DefragmentRequest{}, true},
		{pb.Maintenance_Hash_FullMethodName, &pb.HashRequest{}, true},
		{pb.Maintenance_HashKV_FullMethodName, &pb.HashKVRequest{}, true},
		{pb.Maintenance_Snapshot_FullMethodName, &pb.SnapshotRequest{}, true},
		{pb.Maintenance_MoveLeader_FullMethodName, &pb.MoveLeaderRequest{}, true},
		{pb.Maintenance_Downgrade_FullMethodName, &pb.DowngradeRequest{}, true},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}, true},
		{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_GET}, false},
		{pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{}, false},
		{pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, false},
		{pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{TTL: 60}, false},
		{pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{}, false},
		{pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{}, false},
		{pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, false},
	} {
		wants := map[string]error{"": rpctypes.ErrUserEmpty, "alice": nil, "root": nil}
		if c.rootOnly {
			wants["alice"] = rpctypes.ErrPermissionDenied
		}
		for user, want := range wants {
			if got := refusal(user, c.method, c.request); !errors.Is(got, want) {
				t.Errorf("%s {%v} as user %q: got the refusal %v, want %v", c.method, c.request, user, got, want)
			}
		}
	}
}
