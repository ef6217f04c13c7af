package peer

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func (c *testCluster) spaceAlarm(action pb.AlarmRequest_AlarmAction) {
	c.t.Helper()
	result, err := c.peers[0].cfg.Records.Propose(c.t.Context(), &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}})
	must(c.t, err)
	must(c.t, result.Err)
}

func TestFullStore_PodsRunUnarmedUntilThereIsSpace(t *testing.T) {
	for name, fault := range map[string]func(*testCluster){
		"reboot": func(c *testCluster) {
			c.change(func(h *testHost) { h.holder = fencing.Holder{ID: "second boot"} }, "n1")
		},
		"loss of the witnesses": func(c *testCluster) { c.change(disconnect, "n2", "n3") },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.spaceAlarm(pb.AlarmRequest_ACTIVATE)
				fault(c)
				for range 60 {
					c.advance(time.Second)
					if h := c.hosts["n1"].holder; !h.MayStart(time.Since(c.started)) {
						t.Fatalf("got %+v, want a holder whose pods may run", h)
					}
					c.wantState(fencingapi.FencingUnarmed, "n1")
				}
				c.change(reconnect, "n2", "n3")
				c.spaceAlarm(pb.AlarmRequest_DEACTIVATE)
				c.advance(time.Minute)
				c.wantState(fencingapi.FencingArmed, "n1", "n2", "n3")
				c.wantPods("db")
			})
		})
	}
}

func TestFullStore_FencedNodeMustStillCleanUp(t *testing.T) {
	for _, restored := range []bool{false, true} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			lease := c.status("n1").Lease
			c.change(disconnect, "n1")
			c.advance(expiredAfter)
			if restored {
				c.clusterID.Add(1)
			}
			c.spaceAlarm(pb.AlarmRequest_ACTIVATE)
			c.change(reconnect, "n1")
			c.advance(4 * time.Second)
			if h := c.hosts["n1"].holder; h.CleanedUp != lease || !h.MayStart(time.Since(c.started)) {
				t.Errorf("restored %t: got %+v, want a cleanup of %s and then a new lease", restored, h, lease)
			}
		})
	}
}
