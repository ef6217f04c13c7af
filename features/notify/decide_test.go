package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var (
	peerDown  = health.New(health.PeerUnreachable, "h2", "peer h2 does not answer")
	nodeDown  = health.New(health.NodeNotReady, "h2", "node h2 is not ready")
	otherDown = health.New(health.NodeNotReady, "h5", "node h5 is not ready")
	backup    = health.New(health.BackupFailing, "", "the last backup failed: no space")
	ceph      = health.New(health.CephUnhealthy, "", "1 osds down").WithSubject("OSD_DOWN")
	workload  = health.New(health.WorkloadFailing, "", "web is unavailable").WithSubject("shop/deployment/web")
	fenced    = health.New(health.FencingDegraded, "h2", "node h2 is fenced")
	filling   = health.New(health.VolumeFillingUp, "", "90%").WithSubject("shop/db")
	full      = health.New(health.VolumeFull, "", "100%").WithSubject("shop/db")
	expiring  = health.New(health.PeerCertificateExpiring, "h2", "it was not renewed")
	raid      = health.New(health.RAIDDegraded, "h2", "md0 lacks a disk").WithSubject("md0")
	conflict  = health.New(health.HostNetworkConflict, "h2", "a rule drops packets")
)

type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// site feeds a Decider with observations at the leader's interval.
type site struct {
	t failer
	Observation
	state   *State
	decider *Decider
	sent    []Message
}

func newSite(t failer) *site {
	now := time.Date(2027, 1, 9, 7, 0, 0, 0, time.UTC)
	s := &site{t: t, Now: now, Site: "lab", Complete: true, ServingSince: now.Add(-time.Hour), state: &State{}}
	s.failover()
	return s
}

// failover keeps only what the store has.
func (s *site) failover() {
	encoded, err := json.Marshal(s.state)
	if err != nil {
		s.t.Fatalf("encode the state: %v", err)
	}
	s.state = &State{}
	if err := json.Unmarshal(encoded, s.state); err != nil {
		s.t.Fatalf("decode the state: %v", err)
	}
	s.decider = NewDecider(s.state, s.Now)
}

func (s *site) run(d time.Duration, warnings ...health.Warning) {
	s.Warnings = slices.Clone(warnings)
	for i := range s.Warnings {
		s.Warnings[i].Since = cmp.Or(s.Warnings[i].Since, s.Now)
	}
	for end := s.Now.Add(d); s.Now.Before(end); {
		s.Now = s.Now.Add(CheckInterval)
		s.sent = append(s.sent, s.decider.Decide(s.Observation)...)
	}
}

// expect compares the messages since the last call, each as its kind and its codes.
func (s *site) expect(want ...string) {
	s.t.Helper()
	var got []string
	for _, m := range s.sent {
		line := string(m.Kind)
		for _, w := range m.Warnings {
			line += " " + string(w.Code)
		}
		got = append(got, line)
	}
	if s.sent = nil; !slices.Equal(got, want) {
		s.t.Fatalf("got the messages %q, want %q", got, want)
	}
}

func TestDecide_DeadHostIsOneIncident(t *testing.T) {
	s := newSite(t)
	s.run(40*time.Second, peerDown, fenced, ceph)
	s.run(10*time.Second, peerDown, nodeDown, fenced, ceph)
	s.expect("began peer-unreachable")
	s.run(10*time.Minute, peerDown, nodeDown, fenced, ceph, workload)
	s.expect()
	s.run(time.Hour, peerDown, nodeDown, fenced, ceph, workload)
	s.expect("began workload-failing")
	s.failover()
	s.run(time.Hour, peerDown, nodeDown, fenced, ceph, workload, health.New(health.BackupFailing, "", "cannot reach h2: timeout"))
	s.expect()
	s.run(time.Minute, nodeDown, ceph, workload)
	s.run(2*time.Minute, ceph, workload)
	s.expect("ended peer-unreachable")
	s.run(4*time.Minute, ceph, workload)
	s.expect("began ceph-unhealthy")
}

func TestDecide_DeadWorkerIsNoticedAfterItsConsequences(t *testing.T) {
	s := newSite(t)
	s.run(50*time.Second, fenced, ceph)
	s.run(time.Minute, nodeDown, fenced, ceph)
	s.expect("began node-not-ready")
}

func TestDecide_DeadHostHidesNoOtherProblem(t *testing.T) {
	s := newSite(t)
	s.run(time.Minute, nodeDown)
	s.run(time.Minute, nodeDown, backup, health.New(health.PeerDiskFull, "h2", "full"))
	s.run(time.Hour, nodeDown, backup, health.New(health.PeerDiskFull, "h2", "full"))
	s.run(time.Minute, nodeDown, backup, workload)
	s.expect("began node-not-ready", "began peer-disk-full backup-failing", "began workload-failing")
}

func TestDecide_EarlierFailureOfAWorkloadDoesNotWait(t *testing.T) {
	for _, work := range []PlannedWork{{}, {Running: true, Restarting: map[string]bool{"h2": true}}} {
		s := newSite(t)
		earlier, later := workload, workload.WithSubject("shop/deployment/cart")
		earlier.Since, later.Since = s.Now.Add(-4*time.Minute), s.Now
		s.Work = work
		s.run(4*time.Minute, nodeDown)
		s.failover()
		s.sent = nil
		s.run(time.Minute, nodeDown, later)
		s.expect()
		s.run(time.Minute, nodeDown, later, earlier)
		s.expect("began workload-failing")
	}
}

func TestDecide_PlannedWork(t *testing.T) {
	s := newSite(t)
	s.Work = PlannedWork{Running: true, Restarting: map[string]bool{"h2": true}}
	s.run(10*time.Minute, peerDown, nodeDown, ceph, workload)
	s.expect()
	s.run(time.Minute, peerDown, nodeDown, otherDown, backup)
	s.expect("began node-not-ready backup-failing")
	s.Work = PlannedWork{}
	s.run(6*time.Minute, peerDown, otherDown, backup, health.New(health.UpgradeStopped, "", "timeout"))
	s.expect("began upgrade-stopped", "began peer-unreachable")
}

func TestDecide_HostIsSwitchedOffAndOn(t *testing.T) {
	s := newSite(t)
	s.Work.SwitchedOff = map[string]bool{"h2": true}
	s.run(5*time.Hour, peerDown, ceph)
	s.Work.SwitchedOff = nil
	s.run(3*time.Minute, peerDown, nodeDown, ceph)
	s.run(time.Hour)
	s.expect()
}

func TestDecide_ColdStartWaitsForHosts(t *testing.T) {
	s := newSite(t)
	s.ServingSince = s.Now
	s.run(4*time.Minute, peerDown, otherDown, ceph, workload)
	s.expect()
	s.run(2*time.Minute, otherDown)
	s.expect("began node-not-ready")
}

func TestDecide_RestartIsSilentButCrashLoopIsNot(t *testing.T) {
	s := newSite(t)
	restart := func() {
		s.run(30*time.Second, peerDown)
		s.run(time.Minute)
	}
	restart()
	restart()
	s.expect()
	for range 50 {
		restart()
	}
	s.expect("began peer-unreachable", "ended peer-unreachable", "began peer-unreachable")
}

func TestDecide_UnknownIsNoEnd(t *testing.T) {
	unchecked := func(host string) []health.Warning {
		return []health.Warning{health.New(health.StatusIncomplete, host, "cannot check")}
	}
	silenceRAID := func(s *site) { s.Silences = Silences{{Code: health.RAIDDegraded, Until: s.Now.Add(time.Hour)}} }
	for name, c := range map[string]struct {
		problem health.Warning
		instead []health.Warning
		blind   func(*site)
	}{
		"failed check":     {problem: backup, instead: unchecked("")},
		"silent host":      {problem: expiring, instead: unchecked("h2")},
		"shortened list":   {problem: raid, instead: []health.Warning{health.New(health.RAIDDegraded, "", "1 more")}, blind: silenceRAID},
		"silent Ceph":      {problem: ceph, instead: []health.Warning{health.New(health.CephHealthUnknown, "", "slow")}},
		"unfinished round": {problem: backup, blind: func(s *site) { s.Complete = false }},
		"unasked peer":     {problem: expiring, blind: func(s *site) { s.Unchecked = []string{"h2"} }},
		"new leader":       {problem: backup, blind: (*site).failover},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.run(time.Minute, c.problem)
			s.expect("began " + string(c.problem.Code))
			if c.blind != nil {
				c.blind(s)
			}
			s.run(4*time.Minute, c.instead...)
			s.Complete, s.Unchecked = true, nil
			s.run(time.Minute, c.problem)
			s.expect()
			s.run(time.Minute)
			s.expect("ended " + string(c.problem.Code))
		})
	}
}

func TestDecide_WorseSeverityIsAnnounced(t *testing.T) {
	s := newSite(t)
	for _, w := range []health.Warning{filling, full, filling, full} {
		s.run(2*time.Minute, w)
	}
	s.run(time.Minute)
	s.expect("began volume-filling-up", "began volume-full", "ended volume-full")
}

func TestDecide_SilenceExpires(t *testing.T) {
	s := newSite(t)
	var err error
	if s.Silences, err = s.Silences.Add(SilenceRequest{Code: health.NodeNotReady, Host: "h2", For: time.Hour}, []string{"h2"}, s.Now); err != nil {
		t.Fatal(err)
	}
	s.run(59*time.Minute, peerDown, nodeDown, otherDown, ceph)
	s.expect("began node-not-ready")
	s.run(2*time.Minute, peerDown, nodeDown, otherDown, ceph)
	s.expect("began peer-unreachable")
	for _, bad := range []SilenceRequest{{Code: "nothing", For: time.Hour}, {Code: health.NodeNotReady}, {Code: health.NodeNotReady, For: 2 * maxSilence}} {
		if _, err := s.Silences.Add(bad, nil, s.Now); err == nil {
			t.Errorf("%+v: got no error, want one", bad)
		}
	}
}

func TestDecide_ThousandsOfWarnings(t *testing.T) {
	s := newSite(t)
	var warnings []health.Warning
	for i := range 5000 {
		warnings = append(warnings, health.New(health.NodeNotReady, fmt.Sprint("node", i), strings.Repeat("x", 2000)))
	}
	s.run(time.Minute, warnings...)
	s.failover()
	s.run(time.Minute, append(warnings, backup)...)
	encoded, err := json.Marshal(s.state)
	if err != nil || len(encoded) > 2*maxAnnouncedBytes {
		t.Errorf("got a state of %d bytes and the error %v, want a small one", len(encoded), err)
	}
	if len(s.sent) != 2 || s.sent[0].Omitted != 5000-maxListedWarnings {
		t.Fatalf("got %d messages, want one for all nodes and one for the backup", len(s.sent))
	}
	if s.run(time.Minute); len(s.sent) != 3 || len(s.state.Announced) != 0 {
		t.Errorf("got %d messages and %d open warnings, want 3 and none", len(s.sent), len(s.state.Announced))
	}
}

// The beginnings and ends of each problem alternate, whatever flaps, fails over or is planned. A problem that lasts is
// announced, and so is its end.
func TestProperty_MessagesAlternateAndConverge(t *testing.T) {
	pool := []health.Warning{peerDown, nodeDown, otherDown, backup, ceph, workload, fenced, full, expiring}
	property.Check(t, 100, func(t *rapid.T) {
		s := newSite(t)
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "failover") {
				s.failover()
			}
			s.Work = PlannedWork{Running: rapid.Bool().Draw(t, "work")}
			s.Work.AnyPeer, s.Complete = s.Work.Running, rapid.Bool().Draw(t, "complete")
			s.run(time.Duration(rapid.IntRange(1, 60).Draw(t, "rounds"))*CheckInterval, rapid.SliceOfN(rapid.SampledFrom(pool), 0, 5).Draw(t, "warnings")...)
		}
		lasting := rapid.SampledFrom(pool).Draw(t, "lasting")
		s.Work, s.Complete = PlannedWork{}, true
		s.run(time.Hour, lasting)
		if _, announced := s.state.Announced[keyOf(lasting)]; !announced {
			t.Fatalf("%s has lasted an hour without a message", lasting.Code)
		}
		s.run(time.Hour)
		open := map[string]bool{}
		for _, m := range s.sent {
			for _, w := range m.Warnings {
				if open[keyOf(w)] == (m.Kind == Began) {
					t.Fatalf("got %q twice in a row", m.Title())
				}
				if open[keyOf(w)] = true; m.Kind == Ended {
					delete(open, keyOf(w))
				}
			}
		}
		if len(open) > 0 {
			t.Fatalf("got no end of %v", open)
		}
	})
}

func TestProperty_FlappingDoesNotFlood(t *testing.T) {
	property.Check(t, 50, func(t *rapid.T) {
		s := newSite(t)
		rounds := rapid.IntRange(1, 30)
		for end := s.Now.Add(2 * time.Hour); s.Now.Before(end); {
			s.run(time.Duration(rounds.Draw(t, "on"))*CheckInterval, backup)
			s.run(time.Duration(rounds.Draw(t, "off")) * CheckInterval)
		}
		if len(s.sent) > 2*4+1 {
			t.Fatalf("got %d messages in two hours, want at most two in each half hour, and one more", len(s.sent))
		}
	})
}

func TestProperty_OneSummaryEachDay(t *testing.T) {
	property.Check(t, 5, func(t *rapid.T) {
		s := newSite(t)
		for end := s.Now.Add(3*24*time.Hour + time.Hour); s.Now.Before(end); s.failover() {
			s.run(time.Duration(rapid.IntRange(11, 120).Draw(t, "minutes")) * time.Minute)
		}
		s.expect("summary", "summary", "summary")
	})
}

func TestDecide_RelayedWarningsOutlastTheirHostsAbsence(t *testing.T) {
	s := newSite(t)
	s.run(time.Minute, raid, conflict)
	s.expect("began raid-degraded host-network-conflict")
	s.NotReady = []string{"h2"} // The autoscaler has switched it off, so it has no warning.
	s.run(time.Hour)
	s.NotReady = nil
	s.run(time.Minute, raid, conflict) // The report from before the absence still counts.
	s.run(9 * time.Minute)
	s.run(10*time.Minute, raid, conflict)
	s.expect()
	s.run(time.Minute, conflict)
	s.expect("ended raid-degraded")
}

func TestDecide_PlannedRebootDelaysNoHardwareWarning(t *testing.T) {
	s := newSite(t)
	s.Work = PlannedWork{Running: true, Restarting: map[string]bool{"h2": true}}
	s.run(time.Minute, nodeDown)
	s.run(8*time.Minute, raid, conflict)
	s.expect("began raid-degraded")
}

func TestDecide_AbsentHostKeepsNoPVCWarningOpen(t *testing.T) {
	s := newSite(t)
	s.Work.SwitchedOff = map[string]bool{"h5": true}
	s.run(time.Minute, full)
	s.run(time.Minute)
	s.expect("began volume-full", "ended volume-full")
}

func TestDecide_NewWarningAfterTooManyOfItsCode(t *testing.T) {
	s := newSite(t)
	var warnings []health.Warning
	for i := range 2 * maxAnnouncedPerCode {
		w := workload.WithSubject(fmt.Sprint(i))
		w.Since = s.Now
		warnings = append(warnings, w)
	}
	s.run(time.Hour, warnings...)
	s.sent = nil
	s.run(time.Hour, append(warnings, workload)...)
	s.expect("began workload-failing")
}

func TestDecide_EndlessWorkHidesNoCephWarning(t *testing.T) {
	s := newSite(t)
	s.Work.Running = true
	s.run(3*time.Hour, ceph, ceph.WithSubject("OSDMAP_FLAGS"))
	s.expect("began ceph-unhealthy")
}

func TestDecide_ManyDifferentWarningsDoNotFlood(t *testing.T) {
	s := newSite(t)
	for i := range 60 {
		s.run(time.Minute, full.WithSubject(fmt.Sprint(i)), full.WithSubject(fmt.Sprint(i+1)))
	}
	if limit := maxHourlyMessages + 1 + 2*int(time.Hour/batchInterval); len(s.sent) > limit {
		t.Fatalf("got %d messages in an hour, want at most %d", len(s.sent), limit)
	}
	s.run(40*time.Second, nodeDown)
	if _, announced := s.state.Announced[keyOf(nodeDown)]; !announced {
		t.Error("got no message about a dead host, want one without a delay")
	}
}

func TestDecide_PeerThatHasStartedGetsNoMoreTime(t *testing.T) {
	s := newSite(t)
	s.ServingSince, s.StartedPeers = s.Now, []string{"h2"}
	s.run(40*time.Second, peerDown, otherDown)
	s.expect("began peer-unreachable")
}

func TestDecide_GoneWarningAsksForAllChecks(t *testing.T) {
	s := newSite(t)
	s.run(5*time.Minute, backup)
	s.Complete = false
	if s.run(CheckInterval); !s.decider.Unsettled(s.Now) {
		t.Error("got no request for all checks, want one that confirms the end")
	}
}
