package dataplane

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// blockingVerifier is a backend whose verifications last until the test sends a result.
type blockingVerifier struct {
	*fakeBackend
	results         chan verificationResult
	running, needed atomic.Bool
}

func (b *blockingVerifier) NeedsVerification() bool { return b.needed.Load() }

func (b *blockingVerifier) Verify(ctx context.Context, lock sync.Locker) (bool, error) {
	b.running.Store(true)
	defer func() {
		lock.Lock()
		defer lock.Unlock()
		b.running.Store(false)
	}()
	select {
	case r := <-b.results:
		return r.intact, r.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func startVerifier(t *testing.T, interval time.Duration) (*Dataplane, *blockingVerifier) {
	b := &blockingVerifier{fakeBackend: newFake("a"), results: make(chan verificationResult)}
	d := start(t, Config{Backend: b, ResyncInterval: interval})
	d.Ready()
	return d, b
}

func TestVerification_DelaysNoUpdateAndSyncsOnlyAfterDamage(t *testing.T) {
	d, b := startVerifier(t, time.Millisecond)
	poll.Until(t, time.Minute, "a verification", b.running.Load)
	s := testService("one", TCP)
	d.Set(s)
	poll.Until(t, time.Minute, "the update", func() bool { return b.holds(s) && d.InSync() })
	for _, r := range []verificationResult{{intact: true}, {intact: false}, {intact: true}, {err: errKernel}, {intact: true}} {
		b.results <- r
	}
	if got, want := b.said(), []string{"sync ", "update one", "sync one", "sync one"}; !slices.Equal(got, want) {
		t.Errorf("got calls %q, want %q", got, want)
	}
}

func TestVerification_StartsOnRequestAndEndsBeforeSyncOrSwitch(t *testing.T) {
	d, b := startVerifier(t, time.Hour)
	for i, interrupt := range []func(){d.Resync, func() {
		if err := d.SetBackend(t.Context(), newFake("b")); err != nil {
			t.Fatal(err)
		}
	}} {
		b.needed.Store(true)
		poll.Until(t, time.Minute, "a verification", func() bool { d.poke(); return b.running.Load() })
		b.needed.Store(false)
		interrupt()
		poll.Until(t, time.Minute, "the sync", d.InSync)
		if b.running.Load() {
			t.Errorf("step %d: the verification still runs, want it cancelled", i)
		}
	}
}

// blockingCleaner reports each call, and then waits for the test.
type blockingCleaner struct {
	calls   chan string
	release chan struct{}
}

func (c blockingCleaner) Clean(ctx context.Context, services []*Service) (int, error) {
	c.calls <- names(services)
	select {
	case <-c.release:
	case <-ctx.Done():
	}
	return 0, nil
}

func TestFlowCleaning_DelaysNoUpdateAndCoalesces(t *testing.T) {
	b, flows := newFake("a"), blockingCleaner{make(chan string, 10), make(chan struct{})}
	d := start(t, Config{Backend: b, Flows: flows})
	d.Set(testService("one", UDP))
	d.Ready()
	<-flows.calls
	for _, s := range []*Service{testService("two", UDP), testService("three", UDP), testService("web", TCP)} {
		d.Set(s)
		poll.Until(t, time.Minute, "the update", func() bool { return d.programmed(s.ID) == s })
	}
	if d.InSync() {
		t.Error("InSync() = true while flows are being cleaned, want false")
	}
	close(flows.release)
	if got, want := <-flows.calls, "two three"; got != want {
		t.Errorf("got a cleaning of %q, want %q", got, want)
	}
	poll.Until(t, time.Minute, "the end of the cleaning", d.InSync)
}
