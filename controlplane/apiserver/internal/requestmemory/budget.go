// Package requestmemory bounds the memory of all running requests together.
//
// Priority and fairness counts requests whatever their size, and the memory guard sees only what is stored. Here, a request
// that needs much memory reserves an estimate of it first, and waits if that does not fit.
package requestmemory

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// maxWait is shorter than the 15 s for which priority and fairness lets other requests wait for the seat of this one.
const maxWait = 10 * time.Second

// A Budget grants bytes to a tenant only if at least as many stay free as the tenant then holds. One tenant thus gets up to
// half, and each further one half of the rest. Tenants whose requests hang cannot take everything.
type Budget struct {
	total int64
	// maxSlow is the number of slow reservations that one tenant may hold.
	maxSlow int

	mu      sync.Mutex
	free    int64
	held    map[string]amount // by tenant
	waiting []*waiter         // in the order of arrival
}

type amount struct {
	bytes int64
	slow  int
}

type waiter struct {
	reservation *Reservation
	wanted      amount
	granted     chan struct{}
}

// NewBudget returns a budget of total bytes.
func NewBudget(total int64) *Budget {
	return &Budget{total: total, maxSlow: max(4, runtime.GOMAXPROCS(0)), free: total, held: map[string]amount{}}
}

// tenantOf counts the ServiceAccounts of a namespace as one tenant, because its users can create any number of them. Those
// of kube-system are the controllers.
func tenantOf(ctx context.Context) string {
	user, ok := request.UserFrom(ctx)
	if !ok {
		return ""
	}
	if namespace, _, err := serviceaccount.SplitUsername(user.GetName()); err == nil && namespace != metav1.NamespaceSystem {
		return serviceaccount.MakeNamespaceGroupName(namespace)
	}
	return user.GetName()
}

// A Reservation is the part of a Budget that one request holds.
type Reservation struct {
	budget *Budget
	tenant string

	// The budget's mutex guards these.
	held    amount
	holders int
}

// NewReservation returns an empty reservation for the user of ctx. The caller must release it.
func (b *Budget) NewReservation(ctx context.Context) *Reservation {
	return &Reservation{budget: b, tenant: tenantOf(ctx), holders: 1}
}

// Grow adds bytes, or returns an error with the status 429. A reservation stops growing at a third of the budget, so that a
// larger request can still run.
func (r *Reservation) Grow(ctx context.Context, bytes int64) error {
	return r.grow(ctx, amount{bytes: bytes})
}

// GrowSlow is Grow for a request that may also keep a CPU busy for long. A tenant can run only a few of those at once.
func (r *Reservation) GrowSlow(ctx context.Context, bytes int64) error {
	return r.grow(ctx, amount{bytes: bytes, slow: 1})
}

// TryGrow is Grow without the wait. It reports false if the bytes do not fit.
func (r *Reservation) TryGrow(bytes int64) bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.grant(r, amount{bytes: min(bytes, b.total/3-r.held.bytes)})
}

func (r *Reservation) grow(ctx context.Context, wanted amount) error {
	w := r.enqueue(wanted)
	if w == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(other *waiter) bool { return other == w })
	return tooManyRequests()
}

func tooManyRequests() error {
	return apierrors.NewTooManyRequests("too many large requests are running on this peer: send fewer at once", 1)
}

// enqueue returns nil if there is no need to wait.
func (r *Reservation) enqueue(wanted amount) *waiter {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	wanted.bytes = min(wanted.bytes, b.total/3-r.held.bytes)
	if b.grant(r, wanted) {
		return nil
	}
	w := &waiter{reservation: r, wanted: wanted, granted: make(chan struct{})}
	b.waiting = append(b.waiting, w)
	return w
}

// grant reports false if the amount does not fit. The caller holds mu.
func (b *Budget) grant(r *Reservation, wanted amount) bool {
	if r.holders == 0 || wanted.bytes <= 0 && wanted.slow == 0 {
		return true
	}
	held := b.held[r.tenant].plus(wanted)
	if held.bytes > b.free-wanted.bytes || held.slow > b.maxSlow {
		return false
	}
	b.free -= wanted.bytes
	b.held[r.tenant], r.held = held, r.held.plus(wanted)
	return true
}

func (a amount) plus(b amount) amount { return amount{bytes: a.bytes + b.bytes, slow: a.slow + b.slow} }

// Retain keeps the reservation until one more call of Release. It reports false if it has already ended.
func (r *Reservation) Retain() bool {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.holders == 0 {
		return false
	}
	r.holders++
	return true
}

// Release returns the bytes to the budget, unless the reservation is retained.
func (r *Reservation) Release() {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.holders--; r.holders > 0 || r.held == (amount{}) {
		return
	}
	b.free += r.held.bytes
	if b.held[r.tenant] = b.held[r.tenant].plus(amount{bytes: -r.held.bytes, slow: -r.held.slow}); b.held[r.tenant] == (amount{}) {
		delete(b.held, r.tenant)
	}
	b.waiting = slices.DeleteFunc(b.waiting, func(w *waiter) bool {
		if !b.grant(w.reservation, w.wanted) {
			return false
		}
		close(w.granted)
		return true
	})
}
