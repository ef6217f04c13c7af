package benchnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/figure"
)

// looks is how often memory is read in a window: it swings with the collection of garbage.
const looks = 10

// rest measures what nodes take while nothing happens, all of them at the same time.
func rest(t *testing.T, r *rig) []figure.Figure {
	ns := r.namespace(t)
	w := r.watch(t, ns)
	count := r.countWrites(t)

	time.Sleep(r.settle / 5)
	figures := r.atRest(t, "no pod", r.empty)

	var lives []life
	for _, n := range r.nodes {
		lives = append(lives, r.come(t, w, n, ns, false, numbered(n.agent, r.pods))...)
	}
	time.Sleep(r.settle)
	how := fmt.Sprintf("%d pods", r.pods)
	before, began := count.read(t), time.Now()
	figures = append(figures, r.atRest(t, how, r.window)...)
	after, took := count.read(t), time.Since(began)
	figures = append(figures, writesAnHour(how, before, after, took)...)

	r.leave(t, w, ns, lives)
	// They are counted only if the API sorts requests as it was asked to: each pod has had its token.
	for k, n := range r.nodes {
		if got := before[k][tokenWrites]; got < float64(r.pods) {
			t.Errorf("the API counts %v requests of %s for tokens, and it has started %d pods", got, n.agent, r.pods)
		}
	}
	return figures
}

// use is what a node took in a window.
type use struct {
	pss, anonymous  float64 // MiB, in the mean
	agents, runtime time.Duration
}

// atRest watches the nodes for a time.
func (r *rig) atRest(t *testing.T, how string, window time.Duration) []figure.Figure {
	t.Helper()
	all := make([]use, len(r.nodes))
	began := time.Now()
	for k, n := range r.nodes {
		all[k].agents, all[k].runtime = -n.spent(t), -n.runtime.spent(t)
	}
	for range looks {
		time.Sleep(window / looks)
		for k, n := range r.nodes {
			all[k].pss += n.memory(t, "Pss") / looks
			all[k].anonymous += n.memory(t, "Anonymous") / looks
		}
	}
	for k, n := range r.nodes {
		all[k].agents += n.spent(t)
		all[k].runtime += n.runtime.spent(t)
	}
	took := time.Since(began).Seconds()
	share := func(d time.Duration) float64 { return figure.Milliseconds(d) / took }
	how = fmt.Sprintf(", %s, %v", how, window)
	return []figure.Figure{
		less("agents' memory at rest (PSS)"+how, "MiB", all, func(u use) float64 { return u.pss }),
		less("of that, what is not the programs' files"+how, "MiB", all, func(u use) float64 { return u.anonymous }),
		less("agents' processor time at rest"+how, "ms/s", all, func(u use) float64 { return share(u.agents) }),
		less("containerd's processor time at rest"+how, "ms/s", all, func(u use) float64 { return share(u.runtime) }),
	}
}
