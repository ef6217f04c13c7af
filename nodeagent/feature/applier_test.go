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
			{2, reapplyInterval, reapplyInterval, ErrRestart},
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
