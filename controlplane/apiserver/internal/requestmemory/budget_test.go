package requestmemory

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func as(ctx context.Context, name string) context.Context {
	return request.WithUser(ctx, &user.DefaultInfo{Name: name})
}

// take reserves without waiting. It returns nil if the bytes do not fit.
func take(b *Budget, name string, bytes int64) *Reservation {
	ctx, cancel := context.WithCancel(as(context.Background(), name))
	cancel()
	r := b.NewReservation(ctx)
	if r.Grow(ctx, bytes) != nil {
		r.Release()
		return nil
	}
	return r
}

func fill(b *Budget, name string, bytes int64) (count int) {
	for take(b, name, bytes) != nil {
		count++
	}
	return count
}

func TestProperty_TwoTenantsCannotTakeTheWholeBudget(t *testing.T) {
	const total = 1200
	property.Check(t, 500, func(t *rapid.T) {
		b := NewBudget(total)
		var running []*Reservation
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			if len(running) > 0 && rapid.IntRange(0, 3).Draw(t, "action") == 0 {
				i := rapid.IntRange(0, len(running)-1).Draw(t, "ended")
				running[i].Release()
				running = slices.Delete(running, i, i+1)
			} else if r := take(b, rapid.SampledFrom([]string{"a", "b"}).Draw(t, "user"), rapid.Int64Range(1, 2*total).Draw(t, "bytes")); r != nil {
				running = append(running, r)
			}
			third := take(b, "c", total/8)
			if third == nil {
				t.Fatalf("got no eighth of the budget for a third user, with %d bytes free", b.free)
			}
			third.Release()
		}
		for _, r := range running {
			r.Release()
		}
		if b.free != total || len(b.held) != 0 || len(b.waiting) != 0 {
			t.Fatalf("got %d free bytes, %d tenants and %d waiters at the end, want %d and none", b.free, len(b.held), len(b.waiting), total)
		}
	})
}

func TestBudget_ServiceAccountsOfANamespaceAreOneTenant(t *testing.T) {
	for _, c := range []struct {
		namespace  string
		wantSecond int
	}{{namespace: "team", wantSecond: 0}, {namespace: "kube-system", wantSecond: 25}} {
		b := NewBudget(100)
		first, second := fill(b, "system:serviceaccount:"+c.namespace+":a", 1), fill(b, "system:serviceaccount:"+c.namespace+":b", 1)
		if first != 50 || second != c.wantSecond {
			t.Errorf("%s: got %d and %d bytes, want 50 and %d", c.namespace, first, second, c.wantSecond)
		}
	}
}

func TestBudget_WaitsUntilAllHoldersHaveReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := NewBudget(90), as(t.Context(), "a")
		first := take(b, "a", 1000)
		release := Hold(WithRequest(ctx, &Request{Reservation: first}))
		first.Release()
		if err := b.NewReservation(ctx).Grow(ctx, 30); !apierrors.IsTooManyRequests(err) {
			t.Errorf("got %v while the work goes on, want the status 429", err)
		}
		time.AfterFunc(maxWait/2, release)
		if err := b.NewReservation(ctx).Grow(ctx, 30); err != nil {
			t.Errorf("got %v after the work, want the memory", err)
		}
	})
}

func TestReserveWholeList_RefusesMoreThanTheLimit(t *testing.T) {
	b := NewBudget(300 << 20)
	ctx := WithRequest(t.Context(), &Request{Reservation: b.NewReservation(t.Context()), ListCost: 10, MaxListMemory: 100 << 20})
	if err := ReserveWholeList(ctx, 6<<20); err != nil || b.free != 240<<20 {
		t.Errorf("got %v and %d MiB free after the first part, want 240 MiB", err, b.free>>20)
	}
	if err := ReserveWholeList(ctx, 6<<20); !apierrors.IsRequestEntityTooLargeError(err) {
		t.Errorf("got %v for the second part, want the status 413", err)
	}
}

// unreadResponse fails a write when its deadline passes.
type unreadResponse struct {
	http.ResponseWriter
	deadline time.Time
}

func (r *unreadResponse) SetWriteDeadline(deadline time.Time) error {
	r.deadline = deadline
	return nil
}

func TestSendEvent_BoundsTheEventsThatAreNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(64 << 20)
		var writing atomic.Int64
		var watches sync.WaitGroup
		for range 20 {
			watches.Go(func() {
				response := &unreadResponse{ResponseWriter: httptest.NewRecorder()}
				_ = SendEvent(WithWatch(as(t.Context(), "a"), b, response), 1<<20, func() error {
					writing.Add(1)
					<-time.After(time.Until(response.deadline))
					return errors.New("timeout")
				})
			})
		}
		watches.Wait()
		if got := fmt.Sprint(writing.Load(), b.free>>20); got != "4 64" {
			t.Errorf("got the writes and free MiB %s, want 4 64", got)
		}
	})
}

func TestReserveBuffered_CountsTheLastObjectsOfEachWatch(t *testing.T) {
	const total = 512 << 20
	for _, c := range []struct {
		name                   string
		objectBytes            int
		minWatches, maxWatches int
	}{
		{name: "ordinary Events", objectBytes: 700, minWatches: 300, maxWatches: 300},
		{name: "largest Events", objectBytes: 64 << 10, minWatches: 3, maxWatches: 8},
	} {
		b := NewBudget(total)
		var releases []func()
		for range 300 {
			ctx, release := WithWatchBuffers(as(t.Context(), "a"), b)
			var err error
			for i := 0; i < 2000 && err == nil; i++ {
				err = ReserveBuffered(ctx, 1, c.objectBytes)
			}
			if err == nil {
				releases = append(releases, release)
				continue
			}
			release()
			if late := ReserveBuffered(ctx, 1, 1); !apierrors.IsTooManyRequests(err) || late != nil {
				t.Fatalf("%s: got %v, and %v after the end; want the status 429, and no error", c.name, err, late)
			}
		}
		if len(releases) < c.minWatches || len(releases) > c.maxWatches {
			t.Errorf("%s: got %d open watches, want %d to %d", c.name, len(releases), c.minWatches, c.maxWatches)
		}
		for _, release := range releases {
			release()
		}
		if b.free != total {
			t.Errorf("%s: got %d free bytes at the end, want %d", c.name, b.free, total)
		}
	}
}

func TestReserveWholeList_ListsDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := NewBudget(300<<20), time.Now()
		var completed atomic.Int64
		var lists sync.WaitGroup
		for i := range 3 {
			lists.Go(func() {
				<-time.After(time.Duration(i) * time.Microsecond)
				request := &Request{Reservation: b.NewReservation(t.Context()), ListCost: 10, MaxListMemory: 1 << 30}
				defer request.Reservation.Release()
				for range 10 {
					if ReserveWholeList(WithRequest(t.Context(), request), 1<<20) != nil {
						return
					}
					<-time.After(time.Millisecond) // The part is decoded.
				}
				completed.Add(1)
			})
		}
		lists.Wait()
		if elapsed := time.Since(began); completed.Load() == 0 || elapsed >= maxWait {
			t.Errorf("got %d complete lists after %v, want at least one without a wait", completed.Load(), elapsed)
		}
	})
}
