package daemon

import (
	"sync/atomic"
	"time"
)

// maxStartup keeps a node whose runtime fails, or that reaches no peer, from counting as starting forever.
const maxStartup = time.Minute

// startup is the time after noded's start in which Services may list pods that this node has lost in a reboot. It is safe
// for concurrent use.
type startup struct {
	began    time.Time
	complete func() bool
	over     atomic.Bool
}

func newStartup(complete func() bool) *startup {
	return &startup{began: time.Now(), complete: complete}
}

// inProgress stays false once it has been false.
func (s *startup) inProgress() bool {
	if !s.over.Load() && (time.Since(s.began) >= maxStartup || s.complete()) {
		s.over.Store(true)
	}
	return !s.over.Load()
}
