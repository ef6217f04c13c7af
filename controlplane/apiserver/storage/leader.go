package storage

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/store"
)

const (
	// A probe is six messages between three peers. It is made each probePeriod while there is no leader or somebody asks,
	// and else each restPeriod.
	probePeriod  = time.Second
	restPeriod   = 5 * time.Second
	probeTimeout = time.Second
	// refuseAfter is how long a watch that requires a leader waits for one before it ends as
	// it began. Upstream's caches begin anew at once, for half a minute.
	refuseAfter = 5 * time.Second
	// desertAfter is how many time-outs pass without a leader before the clients of the API's lists and watches are sent
	// away. They come back with growing pauses, which an outage of the whole cluster that is soon over should not cost.
	desertAfter = 4
	// partitionAfter is how long a peer that may be cut off keeps its clients' watches open. They would miss the events that
	// the other peers go on delivering.
	partitionAfter = 3 * time.Second
)

// leaderWatch asks for a read index now and then: the only question whose
// answer proves that a majority follows a leader that this peer can reach.
type leaderWatch struct {
	proposer store.Proposer
	timeout  time.Duration
	failed   chan struct{} // of capacity one: a probe has failed while run rests

	mayBePartitioned func(context.Context) bool // may be nil
	mayBeSlow        func() bool                // may be nil

	mu     sync.Mutex
	probed time.Time
	err    error         // of the last probe
	since  time.Time     // of the first failure in a row
	lost   chan struct{} // closed while there has been no leader for timeout
	found  chan struct{} // closed while there is one
	isLost bool
	led    context.Context // ends after desertAfter
	desert context.CancelFunc

	watches    context.Context // ends with led, or after partitionAfter
	endWatches context.CancelFunc
}

func newLeaderWatch(p store.Proposer, timeout time.Duration) *leaderWatch {
	l := &leaderWatch{proposer: p, timeout: timeout, failed: make(chan struct{}, 1), lost: make(chan struct{}), found: make(chan struct{})}
	close(l.found)
	l.led, l.desert = context.WithCancel(context.Background())
	l.watches, l.endWatches = context.WithCancel(l.led)
	return l
}

// run probes until ctx ends.
func (l *leaderWatch) run(ctx context.Context) {
	for {
		began, period := time.Now(), restPeriod
		if l.probe(ctx) != nil {
			period = probePeriod
			l.checkPartition(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.failed:
		case <-time.After(period - time.Since(began)):
		}
	}
}

// checkPartition ends the clients' watches if there has been no leader for partitionAfter and the other peers may have one.
func (l *leaderWatch) checkPartition(ctx context.Context) {
	l.mu.Lock()
	since, ended := l.since, l.watches.Err() != nil
	l.mu.Unlock()
	if l.mayBePartitioned == nil || ended || since.IsZero() || time.Since(since) < partitionAfter || !l.mayBePartitioned(ctx) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since.Equal(since) { // no probe has succeeded meanwhile
		slog.Warn("this peer is cut off from a quorum; ending watches so that clients move to another peer")
		l.endWatches()
	}
}

// watchable returns a context that ends when the clients' watches must end.
func (l *leaderWatch) watchable() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.watches
}

func (l *leaderWatch) probe(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, probeTimeout)
	defer cancel()
	err := l.proposer.ReadIndex(ctx)
	if parent.Err() != nil {
		return parent.Err()
	}
	if err != nil && l.mayBeSlow != nil && l.mayBeSlow() {
		err = nil // Clients that are sent away from a slow peer reconnect, which adds to the load.
	}
	if err != nil {
		err = fmt.Errorf("no read index within %s, is a quorum of the peers up? see controld status: %w", probeTimeout, err)
	}
	l.record(err, time.Now())
	return err
}

// record notes the outcome of a probe and ends or renews the lost channel.
func (l *leaderWatch) record(err error, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probed = now
	switch {
	case err == nil:
		if l.isLost {
			slog.Info("store leader is back", "after", now.Sub(l.since).Round(time.Millisecond))
			l.isLost, l.lost = false, make(chan struct{})
			close(l.found)
		}
		if l.led.Err() != nil {
			l.led, l.desert = context.WithCancel(context.Background())
		}
		if l.watches.Err() != nil {
			l.watches, l.endWatches = context.WithCancel(l.led)
		}
		l.since = time.Time{}
	case l.since.IsZero():
		l.since = now
	case !l.isLost && now.Sub(l.since) >= l.timeout:
		slog.Warn("no store leader, watches will be ended", "for", now.Sub(l.since).Round(time.Millisecond), "err", err)
		l.isLost, l.found = true, make(chan struct{})
		close(l.lost)
	case now.Sub(l.since) >= desertAfter*l.timeout:
		l.desert()
	}
	l.err = err
}

func (l *leaderWatch) healthy() error {
	l.mu.Lock()
	probed, err := l.probed, l.err
	l.mu.Unlock()
	if err == nil && time.Since(probed) > probePeriod {
		if err = l.probe(context.Background()); err != nil {
			select {
			case l.failed <- struct{}{}:
			default:
			}
		}
	}
	return err
}

// lately ends when there has been no leader for desertAfter time-outs.
func (l *leaderWatch) lately() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.led
}

// gone is closed when there has been no leader for the time-out.
func (l *leaderWatch) gone() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// await returns when there is a leader, or there has been none for refuseAfter; at once while none has been missed. It
// returns what gone does then, or nil when the wait was ended.
func (l *leaderWatch) await(ctx context.Context, done <-chan struct{}) <-chan struct{} {
	l.mu.Lock()
	found := l.found
	l.mu.Unlock()
	t := time.NewTimer(refuseAfter)
	defer t.Stop()
	select {
	case <-found:
	case <-t.C:
	case <-ctx.Done():
		return nil
	case <-done:
		return nil
	}
	return l.gone()
}
