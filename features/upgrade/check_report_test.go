package upgrade

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

// finishCheck runs `controld upgrade --check` on hosts that succeed, and returns the plan as the CLI receives it.
func finishCheck(t *testing.T, seen Observation) Plan {
	t.Helper()
	p, hosts := mustPlan(t, Request{Check: true}), newFakeHosts()
	if p.CheckReport().Err() == nil {
		t.Error("got no failure, want one while the check has not finished")
	}
	for _, h := range p.Hosts {
		hosts.runTask(p, h, false)
	}
	seen.Reports, seen.Waited = hosts.reports, unhealthyGracePeriod
	p, _ = Next(p, seen)
	var received CompactProgress
	encoded, err := json.Marshal(CompactProgress{Plan: p})
	if err := errors.Join(err, json.Unmarshal(encoded, &received)); err != nil {
		t.Fatal(err)
	}
	return received.Plan
}

func TestCheckReport_NamesTheChecks(t *testing.T) {
	want := health.Report{health.CheckVersions.Fail("too old", "upgrade it"), health.CheckHosts.Fail("node d is down", ""), health.CheckDrain.Warn("no room", "")}
	p := finishCheck(t, Observation{failedChecks: want[:1], Nodes: []string{"node d is down"}, Warnings: []string{"no room"}})
	if got := p.CheckReport(); !slices.Equal(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
	p.Checks = nil // A plan that was stored before 0.2.0 lacks the field.
	if got := p.CheckReport(); !slices.Equal(got.Strings(), want.Strings()) || len(got.With(health.StatusFailed)) != 2 {
		t.Errorf("got %#v, want the same texts with two failures", got)
	}
}

func TestCheckReport_IsAnEmptyListWithoutProblems(t *testing.T) {
	if got := finishCheck(t, Observation{}).CheckReport(); got == nil || len(got) > 0 {
		t.Errorf("got %#v, want an empty list", got)
	}
}

func TestCheckReport_IsLimited(t *testing.T) {
	got := finishCheck(t, Observation{Nodes: slices.Repeat([]string{strings.Repeat("x", 2*maxResultLength)}, maxListedProblems+7)}).CheckReport()
	if len(got) != maxListedProblems+1 || len(got[0].Message) != maxResultLength || !strings.HasPrefix(got[maxListedProblems].Message, "7 more") {
		t.Errorf("got %.40q, want %d shortened results and a count of the rest", got.Strings(), maxListedProblems)
	}
}
