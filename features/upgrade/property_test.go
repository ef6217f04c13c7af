package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// The preflight check passes exactly if every host has reported success for this check, and it always ends.
func TestProperty_PreflightPassesOnlyWithEveryAnswer(t *testing.T) {
	answers := rapid.OneOf(rapid.Just("good"), rapid.SampledFrom([]string{"good", "slow", "missing", "outdated", "failed", "unhealthy"}))
	property.Check(t, 500, func(t *rapid.T) {
		p := Plan{ID: "id", Request: Request{To: "2", Check: true}, Stage: Preflight}
		answerByHost := rapid.SliceOfN(answers, 1, 4).Draw(t, "answers")
		for i := range answerByHost {
			p.Hosts = append(p.Hosts, Host{Role: Node, Name: fmt.Sprint("host", i)})
		}
		leaderFails := rapid.IntRange(0, 9).Draw(t, "the leader's own checks") == 9
		hosts := p.Hosts
		for waited := time.Duration(0); p.Runs() && waited < 2*stageTimeouts[Preflight]; waited += time.Minute {
			s := Observation{Reports: map[string]upkeepapi.Report{}, Waited: waited}
			if leaderFails {
				s.Failure = fmt.Errorf("no answer after %v", waited)
			}
			for i, h := range hosts {
				r := upkeepapi.Report{Installed: upkeepapi.Versions{"noded": "1"}, Order: p.taskID(), Before: upkeepapi.Versions{"noded": "1"}}
				switch answer := answerByHost[i]; {
				case answer == "missing":
					r = upkeepapi.Report{}
				case answer == "outdated", answer == "slow" && waited < 5*time.Minute:
					r.Order = "an earlier task"
				case answer == "failed":
					r.Failed = "apt has failed"
				case answer == "unhealthy":
					s.Nodes = append(s.Nodes, h.String()+" is not ready")
				}
				s.Reports[h.String()] = r
			}
			p, _ = Next(p, s)
		}
		want := !leaderFails && !slices.ContainsFunc(answerByHost, func(answer string) bool { return answer != "good" && answer != "slow" })
		if err := p.CheckReport().Err(); p.Runs() || (err == nil) != want || (p.Stage == Done) != want {
			t.Fatalf("got %+v with the error %v, want a finished check that has passed: %t", p, err, want)
		}
		for i, answer := range answerByHost {
			if answer == "good" && strings.Contains(fmt.Sprint(p.Stopped), hosts[i].String()) {
				t.Fatalf("got %q, which blames %s", p.Stopped, hosts[i])
			}
		}
	})
}
