package stats

import (
	"sync"
	"time"
)

// A rate is taken over at least shortest, which holds some periods of a CPU limit, and over at most longest: what was
// before is not now.
const (
	shortest = time.Second
	longest  = time.Minute
)

// rates has the counters of processors as they were when they were asked for before. Its zero value has none.
type rates struct {
	mu           sync.Mutex
	older, newer mark
}

type mark struct {
	at     time.Time
	groups map[string]counted
}

type counted struct {
	at  time.Time
	cpu time.Duration
}

// base is the newest mark that gives a rate at now.
func (r *rates) base(now time.Time) (mark, bool) {
	for _, m := range []mark{r.newer, r.older} {
		if age := now.Sub(m.at); age >= shortest && age <= longest {
			return m, true
		}
	}
	return mark{}, false
}

// warm says whether a measurement that begins now will have rates.
func (r *rates) warm() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok := r.base(time.Now())
	return ok && time.Since(m.at) < longest-runtimeWait
}

// fill gives n its rates, and remembers its counters. A cgroup that is new has that of its life.
func (r *rates) fill(n *Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	base, _ := r.base(n.At)
	now := mark{at: n.At, groups: map[string]counted{}}
	for g := range n.groups {
		was, ok := base.groups[g.Path]
		if !ok || was.cpu > g.CPU {
			was = counted{at: g.Started}
		}
		g.NanoCores = uint64(float64(g.CPU-was.cpu) / max(g.At.Sub(was.at), shortest).Seconds())
		now.groups[g.Path] = counted{g.At, g.CPU}
	}
	if now.at.Sub(r.newer.at) >= shortest {
		r.older, r.newer = r.newer, now
	}
}
