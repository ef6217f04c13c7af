package feature

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestApplier_RetriesWithTheLatestValueAndStaggersChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{Log: slog.New(slog.DiscardHandler), Informers: informers.NewSharedInformerFactory(&fake.Clientset{}, 0)}
		var trust atomic.Pointer[pki.Trust]
		changed, applied, results, ended := make(chan struct{}), make(chan int), make(chan error), make(chan error)
		a := Applier[pki.Trust]{Staggered: true, Field: func(s nodefeed.Settings) *pki.Trust { return s.Trust }, Apply: func(_ context.Context, v *pki.Trust) error {
			applied <- v.Generation
			return <-results
		}}
		a.IsHarmless = func(next *pki.Trust) bool { return next.Generation == 3 }
		go func() {
			ended <- a.run(t.Context(), n, func() (nodefeed.Settings, <-chan struct{}) { return nodefeed.Settings{Trust: trust.Load()}, changed })
		}()
		for _, step := range []struct {
			generation       int
			earliest, latest time.Duration
			result           error
		}{
			{1, 0, 0, io.ErrShortWrite},
			{1, applyRetryDelay, applyRetryDelay, io.ErrShortWrite},
			{2, time.Nanosecond, n.ScaledInterval(), nil},
			{3, 0, 0, nil},
			{3, reapplyInterval, reapplyInterval, ErrRestart},
		} {
			synctest.Wait()
			began := time.Now()
			trust.Store(&pki.Trust{Generation: step.generation})
			changed <- struct{}{}
			got := <-applied
			if delay := time.Since(began); got != step.generation || delay < step.earliest || delay > step.latest {
				t.Errorf("got generation %d after %s, want %+v", got, delay, step)
			}
			results <- step.result
		}
		if err := <-ended; !errors.Is(err, ErrRestart) {
			t.Errorf("got %v, want a restart", err)
		}
	})
}

func TestApplier_WakeReadsTheFieldAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{Log: slog.New(slog.DiscardHandler), Informers: informers.NewSharedInformerFactory(&fake.Clientset{}, 0)}
		var value atomic.Pointer[int]
		var applied atomic.Int64 // the sum of the applied values
		wake := make(chan struct{})
		a := Applier[int]{Staggered: true, Wake: wake, Field: func(nodefeed.Settings) *int { return value.Load() }, Apply: func(_ context.Context, v *int) error {
			applied.Add(int64(*v))
			return nil
		}}
		go func() {
			_ = a.run(t.Context(), n, func() (nodefeed.Settings, <-chan struct{}) { return nodefeed.Settings{}, nil })
		}()
		for _, step := range []struct {
			name  string
			value *int
			want  int64
		}{
			{"an unknown value is not applied", nil, 0},
			{"the first value is applied at once", new(1), 1},
			{"the same value is applied again", new(1), 2},
			{"the last known value stays", nil, 3},
			{"a change is delayed", new(10), 3},
			{"the delay is not shortened", new(10), 3},
		} {
			synctest.Wait()
			value.Store(step.value)
			wake <- struct{}{}
			if synctest.Wait(); applied.Load() != step.want {
				t.Fatalf("%s: got the sum %d, want %d", step.name, applied.Load(), step.want)
			}
		}
		time.Sleep(n.ScaledInterval())
		if synctest.Wait(); applied.Load() != 13 {
			t.Errorf("got the sum %d after the delay, want 13", applied.Load())
		}
	})
}
