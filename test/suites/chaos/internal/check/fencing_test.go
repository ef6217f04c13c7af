package check

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestSingleInstance_OverlapNeedsARestoreThatRemovedThePod(t *testing.T) {
	const overlap = "instance old on host 1 and instance new"
	for _, c := range []struct {
		name                         string
		firstHost, newHost           int // The instance "first" acts before "old", which is on host 1.
		oldStart, newStart, oldAgain int
		kept, impaired               bool
		want                         string
	}{
		{name: "a clean failover", firstHost: 1, newHost: 2, oldStart: 10, newStart: 20},
		{name: "the old instance returns", firstHost: 1, newHost: 2, oldStart: 10, newStart: 20, oldAgain: 21, want: overlap},
		{name: "before the restore", firstHost: 1, newHost: 2, oldStart: 150, newStart: 160, oldAgain: 205, want: overlap},
		{name: "the old pod had replaced the snapshot's on its node", firstHost: 1, newHost: 2, oldStart: 150, newStart: 212, oldAgain: 213},
		{name: "the new pod is on the same node", firstHost: 1, newHost: 1, oldStart: 150, newStart: 212, oldAgain: 213, want: overlap},
		{name: "the restore had to keep the moved pod", firstHost: 2, newHost: 2, oldStart: 150, newStart: 212, oldAgain: 213, want: overlap},
		{name: "the pod moved during the restore", firstHost: 2, newHost: 2, oldStart: 203, newStart: 212, oldAgain: 213},
		{name: "the restore kept the old pod", firstHost: 1, newHost: 2, oldStart: 150, newStart: 212, oldAgain: 213, kept: true, want: overlap},
		{name: "the snapshot has the old pod", firstHost: 1, newHost: 2, oldStart: 50, newStart: 212, oldAgain: 213, want: overlap},
		{name: "long after the restore", firstHost: 1, newHost: 2, oldStart: 150, newStart: 212, oldAgain: 300, want: overlap},
		{name: "the old host cannot see the restore", firstHost: 1, newHost: 2, oldStart: 150, newStart: 212, oldAgain: 300, impaired: true},
	} {
		h := &history.History{Restores: []history.Restore{sampleRestores[0]}}
		h.Restores[0].KeptSingleton = c.kept
		if c.impaired {
			h.Steps = []history.Step{{Interval: secondsInterval(190, 290), ImpairedHosts: []int{1}}}
		}
		h.AddSingletonRequest("first", c.firstHost, timeAtSecond(1))
		h.AddSingletonRequest("old", 1, timeAtSecond(c.oldStart))
		h.AddSingletonRequest("old", 1, timeAtSecond(c.oldStart+1))
		h.AddSingletonRequest("new", c.newHost, timeAtSecond(c.newStart))
		if c.oldAgain != 0 {
			h.AddSingletonRequest("old", 1, timeAtSecond(c.oldAgain))
		}
		expectViolation(t, c.name, SafetyViolations(h), "single-instance", c.want)
	}
}

func TestSingleInstance_MustActAtTheEnd(t *testing.T) {
	for last, want := range map[int]string{99: "", 10: "no instance"} {
		h := &history.History{ProbesByTarget: map[string][]history.Probe{"web": {{Interval: secondsInterval(100, 101)}}}}
		h.AddSingletonRequest("a", 1, timeAtSecond(last))
		expectViolation(t, "at the end", ConvergenceViolations(h), "single-instance", want)
	}
}

func TestNoNeedlessFencing_NeedsAStepThatSilencedTheHost(t *testing.T) {
	steps := []history.Step{
		{Interval: secondsInterval(100, 120), ImpairedHosts: []int{1, 2}, SilencedHosts: []int{1, 2}},
		{Interval: secondsInterval(130, 220), ImpairedHosts: []int{2, 3}},
	}
	for _, c := range []struct {
		name     string
		host, at int
		want     string
	}{
		{"before the power cut", 1, 90, "host 1"},
		{"during the power cut", 1, 110, ""},
		{"during the boot", 1, 130, ""},
		{"after the recovery", 1, 200, "host 1"},
		{"a paused daemon delays the recovery", 2, 200, ""},
		{"a paused daemon alone", 3, 200, "host 3"},
	} {
		h := &history.History{Steps: steps, Fencings: []history.Fencing{{Host: c.host, At: timeAtSecond(c.at)}}}
		expectViolation(t, c.name, SafetyViolations(h), "no-needless-fencing", c.want)
	}
}

func TestNoTaints_ReportsATaintAtTheEnd(t *testing.T) {
	h := &history.History{APISamples: []history.APISample{{Nodes: []history.Node{{Name: "a"}, {Name: "b", Taints: []string{"fenced"}}}}}}
	expectViolation(t, "one tainted node", ConvergenceViolations(h), "no-taints", "node b")
}
