package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/scheduling"
)

func TestAwaitScheduling_WaitsOnlyForAStartingLeader(t *testing.T) {
	const million, changeAfter = 1_000_000, 30 * time.Second
	for name, c := range map[string]struct {
		runner   *Runner
		pods     int
		nextTerm *Term // replaces the term after changeAfter
		want     time.Duration
	}{
		"follower":         {&Runner{}, million, nil, 0},
		"restore drill":    {&Runner{term: &Term{}, Identity: peer.Identity{Alone: true}}, million, &Term{}, 0},
		"scheduler starts": {&Runner{term: &Term{}}, million, &Term{scheduler: &scheduling.Scheduler{}}, changeAfter},
		"leadership moves": {&Runner{term: &Term{}}, million, nil, changeAfter},
		"scheduler hangs":  {&Runner{term: &Term{}}, million, &Term{}, 200 * time.Second},
		"small cluster":    {&Runner{term: &Term{}}, 300, &Term{}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			defer time.AfterFunc(changeAfter, func() { c.runner.setTerm(c.nextTerm) }).Stop()
			began := time.Now()
			c.runner.awaitScheduling(t.Context(), c.pods)
			if got := time.Since(began).Round(time.Second); got != c.want {
				t.Errorf("%s: waited for %v, want %v", name, got, c.want)
			}
		})
	}
}
