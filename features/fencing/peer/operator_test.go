package peer

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestFenceNode_LiveNodeStaysFencedUntilUncordoned(t *testing.T) {
	for _, reachesPeers := range []bool{true, false} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			c.setLeaseTime("40s")
			c.advance(fencing.SyncInterval + 2*time.Second)
			c.change(func(h *testHost) { h.cutFromPeers = !reachesPeers }, "n1")
			must(t, c.peers[1].FenceNode(t.Context(), "n1"))
			c.advance(46 * time.Second)
			c.wantPods("db")
			c.change(func(h *testHost) { h.cutFromPeers = false }, "n1")
			c.advance(time.Minute)
			c.wantPods()
			must(t, c.peers[1].FenceNode(t.Context(), "n1"))
			if s := c.status("n1"); s.State != fencingapi.FencingFenced || !strings.Contains(s.Reason, "kubectl uncordon n1") {
				t.Errorf("got %+v, want a fenced node and the next step", s)
			}
			c.changeNode("n1", func(node *corev1.Node) { node.Spec.Unschedulable = false })
			c.advance(5 * time.Second)
			c.wantState(fencingapi.FencingArmed, "n1")
		})
	}
}

func TestFenceNode_RefusalChangesNothing(t *testing.T) {
	for want, prepare := range map[string]func(*testCluster){
		"disabled":  func(c *testCluster) { c.configure(false, "") },
		"not armed": func(c *testCluster) { c.clusterID.Add(1) },
		"witnesses": func(c *testCluster) { c.change(disconnect, "n2") },
		"limit":     func(c *testCluster) { must(c.t, c.peers[0].FenceNode(c.t.Context(), "n2")) },
	} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			prepare(c)
			err := c.peers[1].FenceNode(t.Context(), "n1")
			if err == nil || !strings.Contains(err.Error(), want) || c.node("n1").Spec.Unschedulable || c.peers[1].leases.get("n1").revokedOrFenced() {
				t.Errorf("got %v, want an error with %q, and no change", err, want)
			}
		})
	}
}

func TestDryRun_LeavesTheNodeArmed(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx := hostapi.ServingDryRun(t.Context())
		must(t, c.peers[1].FenceNode(ctx, "n1"))
		must(t, c.peers[1].Configure(ctx, fencingapi.FencingRequest{Enabled: false}))
		c.advance(time.Minute)
		c.wantState(fencingapi.FencingArmed, "n1")
		c.wantPods("db")
	})
}
