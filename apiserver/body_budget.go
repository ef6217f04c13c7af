package apiserver

import (
	"net/http"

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
)

// queueLargeBodies returns a filter that makes a request with a large body wait until it fits into a share of memory, which
// is the peer's in bytes, or 0 if that is unknown. Priority and fairness counts requests whatever their size, so that
// hundreds of large writes could run at once, and exhaust the memory before the memory guard sees a write.
func queueLargeBodies(c *genericapiserver.Config, memory uint64) func(http.Handler) http.Handler {
	if memory == 0 {
		return func(next http.Handler) http.Handler { return next }
	}
	budget := semaphore.NewWeighted(max(int64(memory/bodyBudgetDivisor), c.MaxRequestBodyBytes))
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			size := budgetedBodySize(r, c)
			if size == 0 {
				next.ServeHTTP(w, r)
				return
			}
			if err := budget.Acquire(r.Context(), size); err != nil {
				busy := apierrors.NewTooManyRequests("too many large requests are running on this peer: send fewer at once", 1)
				responsewriters.ErrorNegotiated(busy, c.Serializer, schema.GroupVersion{}, w, r)
				return
			}
			defer budget.Release(size)
			next.ServeHTTP(w, r)
		})
	}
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
