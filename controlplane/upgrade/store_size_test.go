package upgrade

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/upkeep"
)

func TestRollback_RefusesReleaseThatCannotHoldTheStore(t *testing.T) {
	mebibyte := make([]byte, 1<<20)
	for _, tc := range []struct {
		from    string
		mib     int
		refused bool
	}{{"0.1.0~991", 3000, false}, {"0.1.0~991", 3200, true}, {"0.2.0", 4200, false}} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		for range tc.mib {
			must(t, k.Records.Local.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("large"), Value: mebibyte}}).Err)
		}
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeep.Versions{"controld": tc.from}}}}
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
		if _, err := k.Command(t.Context(), "back", nil); (err != nil) != tc.refused || err != nil && !strings.Contains(err.Error(), "4 GiB") {
			t.Errorf("rollback to %s with %d MiB: got %v, want refused = %v", tc.from, tc.mib, err, tc.refused)
		}
	}
}
