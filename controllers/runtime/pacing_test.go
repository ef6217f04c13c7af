package runtime

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// countReconciles returns how often one key is reconciled in a simulated time.
func countReconciles(t *testing.T, during time.Duration, reconcile func(q Queue, key string) error) int64 {
	var count atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		run(t, Options{}, map[string]Builder{"a": func(q Queue) (Controller, error) {
			q.Add("key")
			return Controller{Reconcile: func(_ context.Context, key string) (time.Duration, error) {
				count.Add(1)
				return 0, reconcile(q, key)
			}}, nil
		}})
		<-time.After(during)
	})
	return count.Load()
}

func TestReconcile_IsRateLimitedWhenEachWriteIsOverwritten(t *testing.T) {
	got := countReconciles(t, time.Minute, func(q Queue, key string) error {
		q.AddAfter(key, time.Millisecond) // The other writer answers.
		return nil
	})
	if got < 790 || got > 810 {
		t.Errorf("got %d reconciles in a minute, want 200 at once and then 10 per second", got)
	}
}

func TestRetry_PausesWhenTheServerIsOverloaded(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int64
	}{
		{apierrors.NewTooManyRequests("busy", 1), 1},
		{apierrors.NewTimeoutError("slow", 1), 1},
		{apierrors.NewInternalError(errors.New("no leader")), 1},
		{context.DeadlineExceeded, 1},
		{apierrors.NewConflict(schema.GroupResource{}, "key", errors.New("changed")), 8},
	} {
		got := countReconciles(t, 900*time.Millisecond, func(Queue, string) error { return fmt.Errorf("update: %w", c.err) })
		if got != c.want {
			t.Errorf("%v: got %d attempts in 0.9 s, want %d", c.err, got, c.want)
		}
	}
}
