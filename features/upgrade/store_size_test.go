package upgrade

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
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
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": tc.from}}}}
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
		if _, err := k.Command(t.Context(), "back", nil); (err != nil) != tc.refused || err != nil && !strings.Contains(err.Error(), "4 GiB") {
			t.Errorf("rollback to %s with %d MiB: got %v, want refused = %v", tc.from, tc.mib, err, tc.refused)
		}
	}
}

func TestRollback_StopsBeforeAPeerIfTheStoreHasGrown(t *testing.T) {
	mebibyte, before := make([]byte, 1<<20), upkeepapi.Versions{"controld": "0.1.0~991"}
	for _, tc := range []struct {
		name    string
		plan    Plan
		mib     int
		stopped bool
	}{
		{"small store", Plan{Stage: Settle}, 1, false},
		{"next peer", Plan{Stage: Settle}, 3200, true},
		{"held task", Plan{Stage: Install, At: 1, Held: true}, 3200, true},
		{"running task", Plan{Stage: Install, At: 1}, 3200, false},
	} {
		c := newFakeClusterWithDatabase(t, Plan{})
		tc.plan.ID, tc.plan.Back, tc.plan.Hosts = "id", true, []Host{{Peer, "a", before}, {Peer, "b", before}}
		must(t, c.coordinator.Records.Write(t.Context(), map[string]any{planKey: tc.plan.storedPlan()}))
		for range tc.mib {
			must(t, c.coordinator.Records.Local.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("large"), Value: mebibyte}}).Err)
		}
		got := c.runSteps(1)
		if task := got.OrderFor(Peer, "b"); (task == nil) != tc.stopped || strings.Contains(strings.Join(got.Stopped, ""), "4 GiB") != tc.stopped {
			t.Errorf("%s: got the task %+v and the reasons %q, want stopped = %v", tc.name, task, got.Stopped, tc.stopped)
		}
	}
}
