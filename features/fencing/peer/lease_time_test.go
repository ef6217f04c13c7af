package peer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func (c *testCluster) clusterStatus() fencingapi.FencingStatus {
	c.t.Helper()
	status, err := c.peers[1].Status()
	must(c.t, err)
	return status
}

func TestLeaseTime_DefaultAppliesOnlyWhenNewlyEnabled(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		want := func(when string, seconds int) {
			t.Helper()
			if got := c.clusterStatus().LeaseSeconds; got != seconds {
				t.Errorf("%s: got %d s, want %d s", when, got, seconds)
			}
		}
		must(t, c.peers[0].cfg.Records.Write(t.Context(), map[string]any{leaseTimeKey: nil}))
		c.configure(true, "2")
		want("enabled by an earlier release", 6)
		c.configure(false, "")
		c.configure(true, "")
		want("newly enabled", 40)
		c.setLeaseTime("100s")
		c.configure(false, "")
		c.configure(true, "")
		for _, invalid := range []string{"40", "0s", "5s", "301s", "6500ms", "-10s"} {
			if c.peers[0].Configure(t.Context(), fencingapi.FencingRequest{Enabled: true, LeaseTime: invalid}) == nil {
				t.Errorf("%q was accepted", invalid)
			}
		}
		want("set before", 100)
	})
}

func TestLeaseTime_OutlastsSwitchEvents(t *testing.T) {
	for leaseTime, blocked := range map[time.Duration]time.Duration{40 * time.Second: 30 * time.Second, 100 * time.Second: 90 * time.Second} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			c.setLeaseTime(leaseTime.String())
			c.advance(fencing.SyncInterval + 2*time.Second)
			if s := c.clusterStatus(); s.Nodes[0].LeaseTimeChanging || len(s.Advice) > 0 {
				t.Errorf("got %+v, want no pending change and no advice", s)
			}
			c.change(disconnect, "n1")
			c.advance(blocked)
			if c.hosts["n1"].holder.Blocked(time.Since(c.started)) {
				t.Errorf("the pods are frozen after %v, want them running", blocked)
			}
			c.change(reconnect, "n1")
			c.advance(2 * time.Minute)
			c.change(disconnect, "n1")
			c.advance(fencing.ExpiredAfter(leaseTime) - time.Second)
			c.wantPods("db")
			c.advance(time.Second)
			c.wantPods()
		})
	}
}

func TestLeaseTime_ShorterSettingDoesNotApplyToSilentNode(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.setLeaseTime("40s")
		c.advance(fencing.SyncInterval + 2*time.Second)
		c.change(disconnect, "n1")
		c.setLeaseTime("6s")
		c.advance(46 * time.Second)
		c.wantPods("db")
		c.advance(time.Second)
		c.wantPods()
	})
}

func TestStatus_AdvisesOnSlowBonds(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, c *testCluster) {
		c.change(func(h *testHost) {
			h.bonds = []fencing.Bond{{Name: "fast", Failover: 3 * time.Second}, {Name: "slow", Failover: 90 * time.Second, SlowLACP: true}, {Name: "unmonitored"}}
		}, "n1")
		c.advance(fencing.SyncInterval)
		if got := c.clusterStatus().Advice; len(got) != 2 || !strings.Contains(got[0], "--lease-time 100s") {
			t.Errorf("got %q, want advice on two bonds", got)
		}
		c.setLeaseTime("100s")
		if got := fmt.Sprint(c.clusterStatus().Advice); strings.Contains(got, "slow") || !strings.Contains(got, "miimon") {
			t.Errorf("got %s, want advice only on the unmonitored bond", got)
		}
	})
}
