package fencingagent

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
)

func TestAgent_SingleFaultStopsNoPod(t *testing.T) {
	for name, fault := range map[string]func(*node){
		"control plane down":            func(n *node) { n.controlPlaneDown = true },
		"witnesses down":                func(n *node) { n.witnessesDown = true },
		"slow network":                  func(n *node) { n.latency = 4 * time.Second },
		"runtime directory is unusable": func(n *node) { must(n.t, os.Mkdir(filepath.Join(n.dir, leaseFile+".tmp"), 0o700)) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(_ *testing.T, n *node) {
				n.locked(func() { fault(n) })
				n.staysUp(40 * time.Second)
			})
		})
	}
}

func TestAgent_WritesThroughRaftOnlyAtTheInterval(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.locked(func() { n.syncs = 0 })
		n.setPods(daemon, database)
		n.holdsFor(fencing.SyncInterval, "at most one request was sent", func() bool { return n.syncs <= 1 })
		n.holdsFor(tick, "one request was sent", func() bool { return n.syncs == 1 })
	})
}

func TestAgent_ReportsUnresponsiveWitnesses(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.locked(func() { n.witnessesDown = true })
		n.waitFor("both are reported", func() bool {
			return len(n.record.Report.Unresponsive) == 2 && strings.Contains(n.record.Report.Problem, "those hosts are up")
		})
		n.locked(func() { n.witnessesDown = false })
		n.waitFor("the report is withdrawn", func() bool { return len(n.record.Report.Unresponsive) == 0 && n.record.Report.Problem == "" })
	})
}

func TestAgent_ExpiryIsUndoneByARenewal(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.locked(func() { n.isolated = true })
		time.Sleep(fencing.Duration + tick)
		n.holdsFor(20*time.Second, "only the fenced pod is stopped", func() bool { return n.stopped(database) && n.runs(daemon) && !n.wasReset() })
		n.locked(func() { n.isolated, n.controlPlaneDown = false, true })
		n.waitFor("the pod runs", func() bool { return n.runs(database) })
		n.staysUp(10 * time.Second)
	})
}

func TestAgent_RevokedLeaseNeedsACleanup(t *testing.T) {
	withCluster(t, func(t *testing.T, n *node) {
		lease := n.revoke()
		n.waitFor("the pod is stopped", func() bool { return n.stopped(database) })
		if s := n.agent.Status(); s.Cleanup != lease || s.MayStart {
			t.Fatalf("got %+v, want a cleanup of %s", s, lease)
		}
		if n.agent.forceRelease(t.Context(), struct{}{}) == nil {
			t.Error("a lost lease was released by force")
		}
		must(t, n.agent.reportCleanup(t.Context(), agentapi.CleanupReport{Lease: "another", Killed: true, Done: true}))
		n.stopService()
		n.start()
		n.holdsFor(10*time.Second, "the pod stays stopped", func() bool { return n.stopped(database) && n.runs(daemon) })
		must(t, n.agent.reportCleanup(t.Context(), agentapi.CleanupReport{Lease: lease, Killed: true}))
		n.holdsFor(10*time.Second, "the pod is thawed but cut off", func() bool { return !n.frozen[database.Cgroup] && !n.connected(database) && !n.wasReset() })
		must(t, n.agent.reportCleanup(t.Context(), agentapi.CleanupReport{Lease: lease, Done: true}))
		n.waitFor("a new lease is armed", func() bool { return n.record.ID != lease && n.record.Revocable() && n.runs(database) })
	})
}

func TestAgent_DeadAgentCutsOffAndResetsTheHost(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.crash()
		time.Sleep(fencing.Duration)
		n.holdsFor(tick, "the pod is cut off and the reset is within the margin", func() bool {
			return !n.connected(database) && n.resetAt > n.timerEnd && n.resetAt <= n.timerEnd+fencing.Margin
		})
	})
}

func TestAgent_RestartStopsNoPod(t *testing.T) {
	for name, end := range map[string]func(*node){"crash": (*node).crash, "stop": (*node).stopService} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(_ *testing.T, n *node) {
				lease := n.agent.Status().Lease
				for _, down := range []bool{false, true} {
					n.locked(func() { n.controlPlaneDown = down })
					end(n)
					n.staysUp(3 * time.Second)
					n.start()
					n.staysUp(10 * time.Second)
					n.waitFor("the same lease is armed", func() bool { return n.record.ID == lease && n.record.Armed })
				}
			})
		})
	}
}

func TestAgent_StopRemovesTheFilterOnlyAfterARelease(t *testing.T) {
	for _, down := range []bool{false, true} {
		withCluster(t, func(_ *testing.T, n *node) {
			n.locked(func() { n.controlPlaneDown = down })
			n.stopService()
			time.Sleep(fencing.Duration)
			n.holdsFor(5*time.Second, "the filter agrees with the record, and the host stays up", func() bool {
				return n.record.Armed == down && n.connected(database) != down && !n.wasReset()
			})
		})
	}
}

func TestAgent_ArmsOnlyWithACompleteList(t *testing.T) {
	withCluster(t, func(t *testing.T, n *node) {
		n.stopService()
		n.dir = t.TempDir() // A reboot empties the directory.
		n.start()
		must(t, n.agent.setWorkloads(t.Context(), agentapi.Workloads{Enabled: true, Incomplete: true, Pods: []agentapi.Pod{database}}))
		n.holdsFor(5*time.Second, "the lease and the watchdog are unarmed", func() bool { return !n.record.Armed && n.resetAt == 0 })
		if s := n.agent.Status(); !s.MayStart || s.HasWorkloads {
			t.Errorf("got %+v, want a lease but no workloads", s)
		}
		n.setPods(database, daemon)
		n.waitFor("the lease is armed", func() bool { return n.record.Armed })

		must(t, n.agent.setWorkloads(t.Context(), agentapi.Workloads{Enabled: true, Incomplete: true, Pods: []agentapi.Pod{{UID: database.UID}}}))
		n.locked(func() { n.isolated = true })
		n.waitFor("the pod is stopped, although the incomplete list lacked its details", func() bool { return n.stopped(database) })
	})
}

func TestAgent_ExemptionChangesOnlyInTheSafeDirectionWithoutRaft(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.locked(func() { n.isolated = true })
		optedOut, optedIn := database, daemon
		optedOut.WantsExemption, optedIn.WantsExemption = true, false
		n.setPods(optedOut, optedIn)
		n.waitFor("both pods are stopped", func() bool { return n.stopped(database) && n.stopped(daemon) })
	})
}

func TestAgent_BrokenFilterDisarmsTheLease(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		n.locked(func() { n.filterErr = errors.New("no nf_tables") })
		n.waitFor("the problem is reported", func() bool { return !n.record.Armed && strings.Contains(n.record.Report.Problem, "no nf_tables") })
		n.setPods(database, daemon)
		n.staysUp(10 * time.Second)
		n.locked(func() { n.filterErr = nil })
		n.waitFor("the lease is armed", func() bool { return n.record.Armed })
	})
}

func TestAgent_FinishesWhenFencingIsDisabled(t *testing.T) {
	withCluster(t, func(t *testing.T, n *node) {
		n.locked(func() { n.disabled = true })
		must(t, n.agent.setWorkloads(t.Context(), agentapi.Workloads{Pods: []agentapi.Pod{database, daemon}}))
		n.staysUp(time.Second)
		if !n.agent.Finished() {
			t.Errorf("the agent has not finished: %+v", n.agent.Status())
		}
		n.holdsFor(10*time.Second, "nothing is armed", func() bool { return !n.record.Armed && n.rules.Mode == packetfilter.Open && n.resetAt == 0 })
	})
}

func TestAgent_ForcedReleaseLastsUntilTheControlPlaneAnswers(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		withCluster(t, func(t *testing.T, n *node) {
			n.locked(func() { n.isolated = true })
			n.waitFor("the pod is stopped", func() bool { return n.stopped(database) })
			must(t, n.agent.forceRelease(t.Context(), struct{}{}))
			n.staysUp(10 * time.Second)
			if revoked {
				n.revoke()
			}
			n.locked(func() { n.isolated = false })
			n.waitFor("fencing has resumed", func() bool { return n.rules.Mode != packetfilter.Open && n.stopped(database) == revoked })
		})
	}
}

func TestAgent_UnreadableStateFailsClosed(t *testing.T) {
	withCluster(t, func(t *testing.T, n *node) {
		n.crash()
		must(t, os.WriteFile(filepath.Join(n.dir, leaseFile), []byte(`{"format":2}`), 0o600))
		n.locked(func() { n.controlPlaneDown = true })
		n.start()
		n.holdsFor(10*time.Second, "the pod is stopped", func() bool { return n.stopped(database) })
		n.locked(func() { n.controlPlaneDown = false })
		n.waitFor("the pod runs", func() bool { return n.runs(database) && n.record.Armed })
	})
}

func TestValidatePod_RejectsWhatWouldAffectTheHost(t *testing.T) {
	for _, pod := range []agentapi.Pod{
		{}, {UID: "a", Cgroup: "/"}, {UID: "a", Cgroup: "/kubepods.slice"}, {UID: "a", Cgroup: "/system.slice"},
		{UID: "a", Cgroup: "/kubepods/poda/.."}, {UID: "a", Addresses: []netip.Addr{{}}}, {UID: "a", Storage: []netip.AddrPort{{}}},
	} {
		if validatePod(pod) == nil {
			t.Errorf("%+v was accepted", pod)
		}
	}
	must(t, validatePod(agentapi.Pod{UID: "a", Cgroup: "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-poda.slice"}))
}

func TestWatchdogTimeout_EndsBetweenExpiryAndMargin(t *testing.T) {
	for remaining := -fencing.Margin; remaining <= fencing.Duration; remaining += 10 * time.Millisecond {
		timeout := watchdogTimeout(remaining, false)
		if timeout == 0 && remaining < time.Second {
			continue
		}
		if afterExpiry := timeout - remaining; afterExpiry < time.Second || afterExpiry+tick > fencing.Margin {
			t.Fatalf("with %s left, the host resets %s after the expiry", remaining, afterExpiry)
		}
	}
}
