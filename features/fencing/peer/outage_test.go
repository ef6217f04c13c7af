package peer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func (c *testCluster) changeNode(name string, change func(*corev1.Node)) {
	c.t.Helper()
	node := c.node(name)
	change(node)
	must(c.t, c.kube.Tracker().Update(corev1.SchemeGroupVersion.WithResource("nodes"), node, ""))
}

func (c *testCluster) restartWitness(h *testHost) {
	h.witness = fencing.NewWitness(fencing.WitnessState{ID: h.name}, time.Since(c.started))
}

func TestOutage_HostGetsAMinute(t *testing.T) {
	for _, tc := range []struct {
		leaseTime     string
		alone, common time.Duration
		reboot        bool
	}{
		{"6s", 0, 7 * time.Second, false}, {"6s", 0, 10 * time.Second, false}, {"6s", 0, 2 * time.Minute, false}, {"6s", 0, 2 * time.Minute, true},
		{"40s", 0, 30 * time.Second, false}, {"40s", 20 * time.Second, 10 * time.Second, false},
	} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			withCluster(t, 3, func(_ *testing.T, c *testCluster) {
				c.setLeaseTime(tc.leaseTime)
				c.advance(fencing.SyncInterval + 2*time.Second)
				c.change(disconnect, "n1")
				c.advance(tc.alone)
				c.change(disconnect, "n2", "n3")
				c.advance(tc.common)
				if tc.reboot {
					c.change(c.restartWitness, "n2", "n3")
				}
				c.change(reconnect, "n2", "n3")
				c.advance(59 * time.Second)
				c.wantPods("db")
				c.advance(15 * time.Second)
				c.wantPods()
			})
		})
	}
}

func TestOutage_SlowElectionIsNone(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.change(disconnect, "n1")
		c.stopLeader()
		c.advance(20 * time.Second)
		c.lead(1)
		c.advance(time.Second)
		c.wantPods()
	})
}

func TestOutage_BlockedHostGetsAMinuteAfterAnotherReturns(t *testing.T) {
	withCluster(t, 5, func(_ *testing.T, c *testCluster) {
		c.configure(true, "1")
		c.change(disconnect, "n2")
		c.advance(time.Second)
		c.change(disconnect, "n1")
		c.advance(2 * time.Minute)
		c.wantState(fencingapi.FencingBlocked, "n1")
		c.change(reconnect, "n2")
		c.advance(time.Minute)
		c.wantPods("db")
		c.advance(10 * time.Second)
		c.wantPods()
	})
}

func TestPause_IsReported(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.paused.Store(true)
		m := c.peers[1]
		status, err := m.Status()
		must(t, err)
		why := m.Explain(c.node("n1"))
		if !strings.Contains(fmt.Sprint(status.Warnings), "paused") || !strings.Contains(why, "paused") || m.Fenceable()("n1") {
			t.Errorf("got %+v and %q, want the pause in both, and a node that would not be fenced", status, why)
		}
	})
}

func TestLeader_FencesHostThatDoesNotSurviveAMove(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.paused.Store(true)
		c.change(disconnect, "n1", "n2", "n3")
		c.advance(time.Minute)
		for _, name := range []string{"n2", "n3"} {
			c.changeNode(name, func(node *corev1.Node) { node.Status.Addresses[0].Address = "198.51.100.1" })
			c.change(func(h *testHost) { c.restartWitness(h); h.down, h.address = false, "198.51.100.1:10261" }, name)
		}
		c.advance(20 * time.Second)
		c.wantPods("db")
		c.paused.Store(false)
		c.advance(sweepInterval + time.Second)
		c.wantState(fencingapi.FencingFenced, "n1")
	})
}

// Starved peers, slow disks and refused writes all mean that requests fail, and that the nodes seem to be down.
func TestControlPlaneTrouble_FreezesAndFencesNothing(t *testing.T) {
	for _, witnessQueriesFail := range []bool{false, true} {
		withCluster(t, 3, func(t *testing.T, c *testCluster) {
			for name := range c.hosts {
				c.changeNode(name, func(node *corev1.Node) { node.Status.Conditions[0].Status = corev1.ConditionUnknown })
				c.change(func(h *testHost) { h.blocksPeers = witnessQueriesFail }, name)
			}
			for second := range 180 {
				c.syncsFail = second%60 != 59
				c.advance(time.Second)
				for name, h := range c.hosts {
					if !h.holder.MayStart(time.Since(c.started)) {
						t.Fatalf("after %d s, the pods of %s are frozen: %+v", second, name, h.holder)
					}
				}
			}
			c.wantPods("db")
		})
	}
}

func TestControlPlaneTrouble_UnansweredNodeIsNotSilent(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *testCluster) {
		c.change(func(h *testHost) { h.cutFromWitnesses = true }, "n1")
		c.syncsFail = true
		c.advance(2 * time.Minute)
		c.wantPods("db")
		c.change(disconnect, "n1")
		c.advance(expiredAfter)
		c.wantPods()
	})
}

func TestLeader_WrongOffDoesNotFenceALiveNode(t *testing.T) {
	blockPeers := func(h *testHost) { h.blocksPeers = true }
	for name, fault := range map[string]func(*testCluster){
		"it renews through Raft":  func(c *testCluster) { c.change(blockPeers, "n1") },
		"its requests arrive":     func(c *testCluster) { c.change(blockPeers, "n1"); c.syncsFail = true },
		"its own witness answers": func(c *testCluster) { c.change(func(h *testHost) { h.nextSync = time.Hour }, "n1") },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(_ *testing.T, c *testCluster) {
				c.change(blockPeers, "n2", "n3")
				c.change(func(h *testHost) { h.bmcOff = true }, "n1")
				c.changeNode("n1", func(node *corev1.Node) { node.Status.Conditions[0].Status = corev1.ConditionUnknown })
				fault(c)
				c.advance(3 * time.Minute)
				c.wantPods("db")
			})
		})
	}
}

func TestRecord_UnknownStateIsNotHarmless(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		m := c.peers[0]
		c.change(disconnect, "n1")
		c.advance(time.Minute)
		n := m.leaseOf(c.node("n1"))
		n.Lease.State, n.Lease.Armed = "Future", false
		must(t, m.write(t.Context(), n))
		c.configure(false, "")
		c.advance(time.Minute)
		status, err := m.Status()
		must(t, err)
		if status.Fenced != 1 || len(status.Warnings) != 1 || len(c.node("n1").Spec.Taints) != 1 {
			t.Errorf("got %+v, want a warning, and a node that keeps its taint and counts as fenced", status)
		}
		must(t, m.cfg.Records.Write(t.Context(), map[string]any{settingsKey: "damaged"}))
		if !m.IsWitness("n2") || !EnabledIn(m.cfg.Records.Local) {
			t.Error("unreadable settings count as disabled")
		}
	})
}
