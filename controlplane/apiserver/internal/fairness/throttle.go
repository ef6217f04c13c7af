package fairness

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// guaranteedBurst lets a node start dozens of pods at once without any delay.
	guaranteedBurst  = 250
	dispatchInterval = time.Millisecond
)

// throttle delays requests while the CPUs are busy. Clients take turns, so one client cannot starve the others.
type throttle struct {
	capacity   func() int    // how many more requests the CPUs can take now; it may be negative
	guaranteed *rate.Limiter // the requests that start regardless of the capacity

	mu sync.Mutex
	// turns lists the clients that have a queue. A dispatch goroutine runs exactly while it is not empty.
	turns  []string
	queues map[string][]delayedRequest
}

type delayedRequest struct {
	waiting context.Context
	start   context.CancelFunc
}

func newThrottle(capacity func() int, guaranteedPerSecond int) *throttle {
	return &throttle{capacity: capacity, guaranteed: rate.NewLimiter(rate.Limit(guaranteedPerSecond), guaranteedBurst), queues: map[string][]delayedRequest{}}
}

// wait returns true when a request of the client may start. If the CPUs stay busy, it returns false at a random time in
// the second half of limit, so that requests that arrived together do not end together. It also returns when ctx ends.
func (t *throttle) wait(ctx context.Context, client string, limit time.Duration) bool {
	t.mu.Lock()
	if len(t.turns) == 0 {
		if t.guaranteed.Allow() || t.capacity() > 0 {
			t.mu.Unlock()
			return true
		}
		go t.dispatch()
	}
	waiting, start := context.WithTimeout(ctx, limit-rand.N(limit/2))
	defer start()
	queue := t.queues[client]
	if len(queue) == 0 {
		t.turns = append(t.turns, client)
	}
	t.queues[client] = dropExpired(append(queue, delayedRequest{waiting, start}))
	t.mu.Unlock()
	<-waiting.Done()
	return ctx.Err() == nil && errors.Is(waiting.Err(), context.Canceled)
}

func (t *throttle) dispatch() {
	for more := true; more; {
		time.Sleep(dispatchInterval)
		t.mu.Lock()
		for free := t.capacity(); len(t.turns) > 0 && (free > 0 || t.guaranteed.Allow()); free-- {
			t.startNext()
		}
		more = len(t.turns) > 0
		t.mu.Unlock()
	}
}

// startNext starts the next request that is still waiting, if there is one. The caller holds mu.
func (t *throttle) startNext() {
	for len(t.turns) > 0 {
		client := t.turns[0]
		t.turns = t.turns[1:]
		queue := dropExpired(t.queues[client])
		if len(queue) > 1 {
			t.queues[client], t.turns = queue[1:], append(t.turns, client)
		} else {
			delete(t.queues, client)
		}
		if queue[0].waiting.Err() == nil {
			queue[0].start()
			return
		}
	}
}

// dropExpired removes the leading requests that no longer wait, but never the last request.
func dropExpired(queue []delayedRequest) []delayedRequest {
	for len(queue) > 1 && queue[0].waiting.Err() != nil {
		queue = queue[1:]
	}
	return queue
}
