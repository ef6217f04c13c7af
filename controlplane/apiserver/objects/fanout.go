package objects

import (
	"sync"
	"time"
)

const (
	// minPacedWatchers is the number of watches of one key or prefix from which their events are sent in rounds.
	// Fewer watches get an event in about minPause or less, so waiting for a round would multiply their latency.
	minPacedWatchers = 512
	// The pause is counted from the start of a round. pausePerWatcher covers the time to send the round, during which
	// writers get little CPU time. They fill the next round during minPause.
	minPause        = 20 * time.Millisecond
	pausePerWatcher = 60 * time.Microsecond
	maxPause        = time.Second
)

// fanOutPacer wakes the watchers of a widely watched key in rounds. Waking a watch and flushing its connection cost
// several times as much as one more event, so a burst of writes is much cheaper in batches. The first event after a
// quiet period is not delayed.
type fanOutPacer struct {
	mu        sync.Mutex
	waiting   []*watcher // a timer is running if this is not empty
	nextRound time.Time
}

// wakeInNextRound has the watchers woken in the next round.
func (p *fanOutPacer) wakeInNextRound(watchers []*watcher) {
	if len(watchers) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) == 0 {
		time.AfterFunc(time.Until(p.nextRound), p.runRound)
	}
	p.waiting = append(p.waiting, watchers...)
}

func (p *fanOutPacer) runRound() {
	p.mu.Lock()
	watchers := p.waiting
	p.waiting, p.nextRound = nil, time.Now().Add(min(minPause+time.Duration(len(watchers))*pausePerWatcher, maxPause))
	p.mu.Unlock()
	for _, w := range watchers {
		w.sendQueued()
	}
}
