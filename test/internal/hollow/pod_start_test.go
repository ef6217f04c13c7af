package hollow

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/internal/testpods"
)

// An API server whose cache lacks a new pod refuses its token: the authorizer with 403, and admission with 404.
func TestPodStart_RetriesUntilThePodIsDeleted(t *testing.T) {
	refusals := []int{http.StatusForbidden, http.StatusNotFound}
	var tokenRequests, patches atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/status") {
			patches.Add(1)
		} else if strings.HasSuffix(r.URL.Path, "/token") {
			if n := tokenRequests.Add(1); n != int64(len(refusals))+1 {
				w.WriteHeader(refusals[(n-1)%int64(len(refusals))])
			}
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	cluster := New(t.Context(), Config{OnPod: func(string, bool) {}})
	n := &node{cluster: cluster, behavior: &Behavior{rootCACacheTime: time.Minute}, client: &client{
		dialer: newDialer(), servers: []string{server.Listener.Addr().String()}, tls: server.Client().Transport.(*http.Transport).TLSClientConfig,
		pingAfter: func() time.Duration { return time.Minute }, stats: &cluster.Stats,
	}}
	defer n.client.disconnect()
	pods := newPodManager(t.Context(), n)
	pendingPod := func(index int) []byte {
		pod := testpods.NewWorkload(0).Pod(index, 0, index)
		pod.Status = corev1.PodStatus{Phase: corev1.PodPending}
		return unwrap(testpods.Encode(pod))
	}

	pods.onPod(pendingPod(0), false)
	poll.Until(t, time.Minute, "the pod starts after both refusals", func() bool { return patches.Load() == statusPatchesPerPod })

	refused, before := pendingPod(1), tokenRequests.Load()
	pods.onPod(refused, false)
	poll.Until(t, time.Minute, "the second pod's token is requested again", func() bool { return tokenRequests.Load() > before+1 })
	pods.onPod(refused, true)
	poll.Until(t, time.Minute, "the start of the deleted pod ends", func() bool { return len(pods.workers) == 0 })
}
