package fencing

import (
	"flag"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
)

var schedules = flag.Uint64("schedules", 2000, "number of schedules that the model runs")

// variant is the behaviour that the protocol requires of its callers, with one duty neglected at most.
type variant struct {
	margin                  time.Duration
	timerStartsAtAnswer     bool
	witnessForgetsRevoked   bool
	ignorePreviousWitnesses bool
	unconditionalRevocation bool
	ignoreExemptions        bool
	leaseTimeGrowsAtOnce    bool
	leaderWaitsForSetting   bool
	noDriftAllowance        bool
}

func TestModel_NeverTwoHolders(t *testing.T) {
	first, seen := testseed.Get(t), map[string]int{}
	for seed := first; seed < first+*schedules; seed++ {
		m := newModel(seed, variant{margin: Margin}, seen)
		m.run(m.allFaults())
		if m.violation != "" {
			t.Fatalf("TRIPOD_TEST_SEED=%d: %s", seed, m.violation)
		}
	}
	for _, event := range []string{"fenced by lease", "fenced by BMC", "cleanup", "release", "witness change", "leader change", "restore", "pause", "reboot", "partition",
		"fenced with a longer lease time"} {
		if seen[event] == 0 {
			t.Errorf("no schedule had the event %q", event)
		}
	}
	t.Logf("%d schedules without a violation", *schedules)
	for _, event := range slices.Sorted(maps.Keys(seen)) {
		t.Logf("%9d %s", seen[event], event)
	}
}

func TestModel_FindsViolationInBrokenVariants(t *testing.T) {
	for name, v := range map[string]variant{
		"NoMargin":                {},
		"TimerStartsAtAnswer":     {margin: Margin, timerStartsAtAnswer: true},
		"WitnessForgetsRevoked":   {margin: Margin, witnessForgetsRevoked: true},
		"IgnorePreviousWitnesses": {margin: Margin, ignorePreviousWitnesses: true},
		"UnconditionalRevocation": {margin: Margin, unconditionalRevocation: true},
		"IgnoreExemptions":        {margin: Margin, ignoreExemptions: true},
		"LeaseTimeGrowsAtOnce":    {margin: Margin, leaseTimeGrowsAtOnce: true},
		"LeaderWaitsForSetting":   {margin: Margin, leaderWaitsForSetting: true},
		"NoDriftAllowance":        {margin: Margin, noDriftAllowance: true},
	} {
		t.Run(name, func(t *testing.T) {
			const limit = 100_000
			for seed := range uint64(limit) {
				m := newModel(seed, v, map[string]int{})
				m.run(m.allFaults())
				if m.violation != "" {
					t.Logf("seed %d: %s", seed, m.violation)
					return
				}
			}
			t.Fatalf("got no violation in %d schedules, want one", limit)
		})
	}
}

func TestModel_ControlPlaneFaultsBlockNoPod(t *testing.T) {
	first, seen := testseed.Get(t), map[string]int{}
	for seed := first; seed < first+*schedules/10; seed++ {
		m := newModel(seed, variant{margin: Margin}, seen)
		m.lossy = false
		m.run([]func(){m.changeLeader, m.stopControlPlane, m.changeWitnesses, m.toggleRelease, m.restore, m.changeLeaseTime})
		if seen["blocked write"] > 0 || seen["cleanup"] > 0 {
			t.Fatalf("TRIPOD_TEST_SEED=%d: got events %v, want no blocked write and no cleanup", seed, seen)
		}
	}
	if seen["armed write"] == 0 {
		t.Error("the lease was never armed")
	}
}
