package objects

import (
	"sync"
	"time"
)

const (
	// minPacedWatchers is the number of watches of one key or prefix from which their events are sent in rounds.
	minPacedWatchers = 64
	// After a round, the next one waits for pausePerWatcher for each watch that got events, and for at most maxPause.
	pausePerWatcher = 100 * time.Microsecond
	maxPause        = 100 * time.Millisecond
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
	p.waiting, p.nextRound = nil, time.Now().Add(min(time.Duration(len(watchers))*pausePerWatcher, maxPause))
	p.mu.Unlock()
	for _, w := range watchers {
		w.sendQueued()
	}
}
