package peer

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
)

func TestState_NodeWarningsBeginAndEnd(t *testing.T) {
	type step struct {
		minute                          int
		cleared, starting, silent, want bool
	}
	for name, c := range map[string]struct {
		code  health.Code
		steps []step
	}{
		"hardware":        {health.RAIDDegraded, []step{{want: true}, {minute: 1, cleared: true}}},
		"brief problem":   {health.BGPFailing, []step{{}, {minute: 4}, {minute: 5, cleared: true}, {minute: 6}}},
		"lasting problem": {health.BGPFailing, []step{{}, {minute: 5, want: true}, {minute: 6, cleared: true}}},
		"noded restarts": {health.HostLeftovers, []step{
			{}, {minute: 5, want: true}, {minute: 6, cleared: true, starting: true, want: true}, {minute: 8, want: true},
		}},
		"repaired during an outage": {health.DiskWorn, []step{
			{want: true}, {minute: 60, silent: true, want: true}, {minute: 61, cleared: true, starting: true, want: true}, {minute: 63, cleared: true},
		}},
		"brief problems around a reboot":  {health.BGPFailing, []step{{}, {minute: 6, starting: true}}},
		"brief problems around an outage": {health.BGPFailing, []step{{}, {minute: 60}}},
		"the clock is set back":           {health.BGPFailing, []step{{}, {minute: -60}, {minute: -55, want: true}, {minute: -120, want: true}}},
		"not a node's code":               {health.QuorumLost, []step{{}, {minute: 5}}},
	} {
		s := &state{}
		for i, step := range c.steps {
			report := usage.Report{Starting: step.starting}
			if !step.cleared {
				report.Warnings = []health.Warning{{Code: c.code, Since: time.Unix(1, 0)}} // The node's clock is far behind.
			}
			reports := map[string]usage.Report{"n1": report}
			if step.silent {
				reports = nil
			}
			encoded, err := json.Marshal(s.next(roundWith(step.minute, reports))) // Another peer may lead the next round.
			if err != nil {
				t.Fatal(err)
			}
			s = &state{}
			if err := json.Unmarshal(encoded, s); err != nil {
				t.Fatal(err)
			}
			if got := newView(s, nil).nodeWarnings["n1"]; (len(got) == 1) != step.want {
				t.Errorf("%s, step %d: got %v, want a warning: %t", name, i, got, step.want)
			}
		}
	}
}
