//go:build system

package differential

import (
	"context"
	"sync"
	"testing"
	"time"
)

const (
	tick = 100 * time.Millisecond
	// quietTicks without a write end a round. That is longer than the second for which upstream batches the changes of a
	// Job's pods, and it gives the objects of different actions different creation times. Counting ticks instead of
	// reading the clock extends the wait when the machine stalls.
	quietTicks = 13
	// maxTicks ends a round in which a controller never stops writing.
	maxTicks = 600
)

// rounds makes all histories act at the same time, and then wait together until neither control plane writes. A pause in
// a single namespace would prove nothing, because the controllers may be busy with the others.
type rounds struct {
	mu               sync.Mutex
	running, waiting int
	ticks, quiet     int // since the last history began to wait, and since the last write
	end              chan struct{}
}

func startRounds(t *testing.T) *rounds {
	r := &rounds{end: make(chan struct{})}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for t.Context().Err() == nil {
			time.Sleep(tick)
			r.advance()
		}
	})
	return r
}

func (r *rounds) advance() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ticks++
	r.quiet++
	if r.waiting == r.running && (r.quiet > quietTicks || r.ticks > maxTicks) {
		close(r.end)
		r.end, r.waiting = make(chan struct{}), 0
	}
}

// addRunning changes the number of histories that take part.
func (r *rounds) addRunning(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running += n
}

func (r *rounds) noteWrite() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.quiet = 0
}

// wait returns at the end of the current round.
func (r *rounds) wait(ctx context.Context) {
	r.mu.Lock()
	r.waiting++
	r.ticks, r.quiet = 0, 0
	end := r.end
	r.mu.Unlock()
	select {
	case <-end:
	case <-ctx.Done():
	}
}
