package upgrade

import (
	"strings"
	"testing"
	"time"
)

// advanceToHost runs a plan in a healthy cluster until the named host is in the given stage.
func advancePlanToStage(t *testing.T, s *fakeHosts, p Plan, host string, stage Stage) Plan {
	t.Helper()
	for range 100 {
		if h, _ := p.Current(); h.String() == host && p.Stage == stage {
			return p
		}
		for _, m := range members {
			s.runTask(p, m.Host, false)
		}
		p, _ = Next(p, Observation{Reports: s.reports, Well: time.Minute})
	}
	t.Fatalf("the plan never came to the stage %s of %s: %+v", stage, host, p)
	return p
}

func mustApplyCommand(t *testing.T, p Plan, word string) Plan {
	t.Helper()
	p, err := Command(p, word)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestUpgradeTask_WaitsWhileAnotherPeerIsDown(t *testing.T) {
	system := Request{System: true, Reboot: true}
	for name, prepare := range map[string]func(*testing.T, *fakeHosts) Plan{
		"resume after a pause": func(t *testing.T, s *fakeHosts) Plan {
			p := mustApplyCommand(t, s.runPlanToEnd(mustApplyCommand(t, advancePlanToStage(t, s, mustPlan(t, system), "peer b", Settle), "pause"), ""), "resume")
			if o := p.OrderFor(Peer, "c"); o != nil {
				t.Errorf("got the task %+v before any health check, want none", o)
			}
			return p
		},
		"reboot after the installation": func(t *testing.T, s *fakeHosts) Plan {
			p := advancePlanToStage(t, s, mustPlan(t, system), "peer c", Install)
			s.runTask(p, Host{Role: Peer, Name: "c"}, false)
			return p
		},
		"order that the host has not taken": func(t *testing.T, s *fakeHosts) Plan {
			return advancePlanToStage(t, s, mustPlan(t, system), "peer c", Reboot)
		},
		"node on a peer's host": func(t *testing.T, s *fakeHosts) Plan {
			return advancePlanToStage(t, s, mustPlan(t, system), "node a", Reboot)
		},
		"rollback": func(t *testing.T, s *fakeHosts) Plan {
			return mustApplyCommand(t, s.runPlanToEnd(mustPlan(t, Request{}), "peer c"), "back")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFakeHosts()
			p := prepare(t, s)
			h, _ := p.Current()
			down := Observation{Reports: s.reports, Peers: []string{"peer b does not answer"}}
			var waits []string
			for range 2 {
				if p, waits = Next(p, down); p.OrderFor(h.Role, h.Name) != nil {
					t.Fatalf("%s got the task %+v while peer b is down, want none", h, p.OrderFor(h.Role, h.Name))
				}
			}
			if len(waits) != 1 || !strings.Contains(waits[0], "peer b does not answer") {
				t.Errorf("got the waits %q, want peer b", waits)
			}
			if paused, _ := Next(mustApplyCommand(t, p, "pause"), down); paused.Runs() {
				t.Errorf("got %+v, want a pause to take effect while it waits", paused)
			}
			// The host's own health must not block its task, because a host is unhealthy while it restarts.
			if p, _ = Next(p, Observation{Reports: s.reports, Peers: []string{"peer " + h.Name + " does not answer"}}); p.OrderFor(h.Role, h.Name) == nil {
				t.Errorf("%s got no task after peer b recovered: %+v", h, p)
			}
		})
	}
}
