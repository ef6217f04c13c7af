package apiserver

import (
	"context"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
)

const (
	// maxUnbudgetedBody keeps heartbeats, status updates and ordinary objects from waiting behind large bodies.
	maxUnbudgetedBody = 64 << 10
	// Large bodies may take one part in bodyBudgetDivisor of the memory, because a request holds many copies of its object.
	bodyBudgetDivisor = 128
	// maxBudgetedUpload is how long a request keeps its room while the client is still sending.
	maxBudgetedUpload = 2 * time.Second
)

// queueLargeBodies returns a filter that makes a request with a large body wait until it fits into a share of memory, which
// is the peer's in bytes, or 0 if that is unknown. Priority and fairness counts requests whatever their size, so that
// hundreds of large writes could run at once, and exhaust the memory before the memory guard sees a write.
func queueLargeBodies(c *genericapiserver.Config, memory uint64) func(http.Handler) http.Handler {
	if memory == 0 {
		return func(next http.Handler) http.Handler { return next }
	}
	total := max(int64(memory/bodyBudgetDivisor), c.MaxRequestBodyBytes)
	budget := &bodyBudget{all: semaphore.NewWeighted(total), perUser: max(total/2, c.MaxRequestBodyBytes), users: map[string]*userBudget{}}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			size := budgetedBodySize(r, c)
			if size == 0 {
				next.ServeHTTP(w, r)
				return
			}
			release, err := budget.admit(r, size, c.MaxRequestBodyBytes)
			if err != nil {
				busy := apierrors.NewTooManyRequests("too many large requests are running on this peer: send fewer at once", 1)
				responsewriters.ErrorNegotiated(busy, c.Serializer, schema.GroupVersion{}, w, r)
				return
			}
			defer release()
			next.ServeHTTP(w, r)
		})
	}
}

// A bodyBudget gives each user only a part of its bytes, so that one user's slow requests do not stall those of the others.
type bodyBudget struct {
	all     *semaphore.Weighted
	perUser int64

	mu    sync.Mutex
	users map[string]*userBudget
}

type userBudget struct {
	bytes    *semaphore.Weighted
	requests int // running and waiting
}

// admit waits for room, and receives the body. A body that arrives slowly gives its room back, and waits again when it is
// complete. Until then it takes only the bytes that were sent.
func (b *bodyBudget) admit(r *http.Request, size, maxBytes int64) (release func(), err error) {
	release, err = b.acquire(r.Context(), size)
	if err != nil {
		return nil, err
	}
	slow := time.AfterFunc(maxBudgetedUpload, release)
	peekBody(r, maxBytes)
	if slow.Stop() {
		return release, nil
	}
	return b.acquire(r.Context(), size)
}

func (b *bodyBudget) acquire(ctx context.Context, size int64) (release func(), err error) {
	name := ""
	if user, ok := request.UserFrom(ctx); ok {
		name = user.GetName()
	}
	own := b.addRequests(name, 1)
	if err := own.Acquire(ctx, size); err != nil {
		b.addRequests(name, -1)
		return nil, err
	}
	releaseOwn := func() {
		own.Release(size)
		b.addRequests(name, -1)
	}
	if err := b.all.Acquire(ctx, size); err != nil {
		releaseOwn()
		return nil, err
	}
	return func() {
		b.all.Release(size)
		releaseOwn()
	}, nil
}

// addRequests returns a user's part of the budget, which exists for as long as the user has requests.
func (b *bodyBudget) addRequests(name string, n int) *semaphore.Weighted {
	b.mu.Lock()
	defer b.mu.Unlock()
	user := b.users[name]
	if user == nil {
		user = &userBudget{bytes: semaphore.NewWeighted(b.perUser)}
		b.users[name] = user
	}
	user.requests += n
	if user.requests == 0 {
		delete(b.users, name)
	}
	return user.bytes
}

// budgetedBodySize returns 0 for a small body, and for one that is not decoded, such as one that is proxied to a pod.
func budgetedBodySize(r *http.Request, c *genericapiserver.Config) int64 {
	if r.ContentLength >= 0 && r.ContentLength <= maxUnbudgetedBody || r.Method == http.MethodGet {
		return 0
	}
	if info, ok := request.RequestInfoFrom(r.Context()); !ok || !info.IsResourceRequest || c.LongRunningFunc(r, info) {
		return 0
	}
	if r.ContentLength > 0 {
		return min(r.ContentLength, c.MaxRequestBodyBytes)
	}
	if _, small := peekBody(r, maxUnbudgetedBody); small { // The client has not stated the length.
		return 0
	}
	return c.MaxRequestBodyBytes
}
