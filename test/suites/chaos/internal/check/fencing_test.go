package check

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestSingleInstance_OverlapNeedsARestoreThatRemovedThePod(t *testing.T) {
	const overlap = "instance old on host 1 and instance new on host 2"
	for _, c := range []struct {
		name                         string
		oldStart, newStart, oldAgain int
		kept, impaired               bool
		want                         string
	}{
		{"a clean failover", 10, 20, 0, false, false, ""},
		{"the old instance returns", 10, 20, 21, false, false, overlap},
		{"before the restore", 150, 160, 205, false, false, overlap},
		{"the restore removed the old pod", 150, 212, 213, false, false, ""},
		{"the restore kept the old pod", 150, 212, 213, true, false, overlap},
		{"the snapshot has the old pod", 50, 212, 213, false, false, overlap},
		{"long after the restore", 150, 212, 300, false, false, overlap},
		{"the old host cannot see the restore", 150, 212, 300, false, true, ""},
	} {
		h := &history.History{Restores: []history.Restore{sampleRestores[0]}}
		h.Restores[0].KeptSingleton = c.kept
		if c.impaired {
			h.Steps = []history.Step{{Interval: secondsInterval(190, 290), ImpairedHosts: []int{1}}}
		}
		h.AddSingletonRequest("old", 1, timeAtSecond(c.oldStart))
		h.AddSingletonRequest("old", 1, timeAtSecond(c.oldStart+1))
		h.AddSingletonRequest("new", 2, timeAtSecond(c.newStart))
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
