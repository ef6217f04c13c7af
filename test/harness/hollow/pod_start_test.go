package hollow

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// newTestPodManager returns the pod manager of a node whose API server is the handler.
func newTestPodManager(t *testing.T, handler http.HandlerFunc) *podManager {
	t.Helper()
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	cluster := New(t.Context(), Config{OnPod: func(string, bool) {}})
	n := &node{cluster: cluster, behavior: &Behavior{rootCACacheTime: time.Minute}, client: &client{
		dialer: newDialer(), servers: []string{server.Listener.Addr().String()}, tls: server.Client().Transport.(*http.Transport).TLSClientConfig,
		pingAfter: func() time.Duration { return time.Minute }, stats: &cluster.Stats,
	}}
	t.Cleanup(n.client.disconnect)
	return newPodManager(t.Context(), n)
}

func podInPhase(index int, phase corev1.PodPhase) *corev1.Pod {
	pod := testpods.NewWorkload(0).Pod(index, 0, index)
	pod.Status = corev1.PodStatus{Phase: phase}
	return pod
}

func encodedPod(pod *corev1.Pod) []byte { return unwrap(testpods.Encode(pod)) }

// An API server whose cache lacks a new pod refuses its token: the authorizer with 403, and admission with 404.
func TestPodStart_RetriesUntilThePodIsDeleted(t *testing.T) {
	refusals := []int{http.StatusForbidden, http.StatusNotFound}
	var tokenRequests, patches atomic.Int64
	pods := newTestPodManager(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/status") {
			patches.Add(1)
		} else if strings.HasSuffix(r.URL.Path, "/token") {
			if n := tokenRequests.Add(1); n != int64(len(refusals))+1 {
				w.WriteHeader(refusals[(n-1)%int64(len(refusals))])
			}
		}
	})

	pods.onPod(encodedPod(podInPhase(0, corev1.PodPending)), false)
	poll.Until(t, time.Minute, "the pod starts after both refusals", func() bool { return patches.Load() == statusPatchesPerPod })

	refused, before := encodedPod(podInPhase(1, corev1.PodPending)), tokenRequests.Load()
	pods.onPod(refused, false)
	poll.Until(t, time.Minute, "the second pod's token is requested again", func() bool { return tokenRequests.Load() > before+1 })
	pods.onPod(refused, true)
	poll.Until(t, time.Minute, "the start of the deleted pod ends", func() bool { return len(pods.starts) == 0 })
}

func TestPodStart_ContinuesAcrossANewList(t *testing.T) {
	var listed atomic.Bool
	var tokenRequests, accepted, refused atomic.Int64
	pods := newTestPodManager(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/token"):
			tokenRequests.Add(1)
		case !strings.HasSuffix(r.URL.Path, "/status"):
		case listed.Load() || accepted.Load() < statusPatchesPerPod-1:
			accepted.Add(1)
		default:
			refused.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	pods.onPod(encodedPod(podInPhase(0, corev1.PodPending)), false)
	poll.Until(t, time.Minute, "the last status update is refused", func() bool { return refused.Load() > 0 })

	pods.beginList()
	pods.onPod(encodedPod(podInPhase(0, corev1.PodRunning)), false)
	pods.endList()
	listed.Store(true)
	poll.Until(t, time.Minute, "the start ends", func() bool { return len(pods.starts) == 0 })
	if started := pods.node.cluster.StartedPods.Load(); started != 1 || tokenRequests.Load() != 1 || accepted.Load() != statusPatchesPerPod {
		t.Errorf("got %d starts, %d token requests and %d status updates, want 1, 1 and %d", started, tokenRequests.Load(), accepted.Load(), statusPatchesPerPod)
	}
}

func TestPodStart_EndsIfANewListLacksThePod(t *testing.T) {
	pods := newTestPodManager(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotFound) })
	pods.onPod(encodedPod(podInPhase(0, corev1.PodPending)), false)
	poll.Until(t, time.Minute, "the start begins", func() bool { return len(pods.starts) == 1 })

	pods.beginList()
	pods.endList()
	poll.Until(t, time.Minute, "the start ends", func() bool { return len(pods.starts) == 0 })
	if len(pods.unlisted) > 0 {
		t.Errorf("the node still remembers %v, want no pod", pods.unlisted)
	}
}

// The benchmark times a pod from its first notification, and waits for the second one.
func TestPodStart_NewListDoesNotRepeatNotifications(t *testing.T) {
	pending, running, ready := podInPhase(0, corev1.PodPending), podInPhase(0, corev1.PodRunning), podInPhase(0, corev1.PodRunning)
	ready.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	for name, listed := range map[string]*corev1.Pod{"pending": pending, "running": running, "ready": ready} {
		t.Run("the list has a "+name+" pod", func(t *testing.T) {
			pods := newTestPodManager(t, func(http.ResponseWriter, *http.Request) {})
			var notifications []bool
			pods.node.cluster.cfg.OnPod = func(_ string, isReady bool) { notifications = append(notifications, isReady) }

			pods.onPod(encodedPod(pending), false)
			pods.beginList()
			pods.onPod(encodedPod(listed), false)
			pods.endList()
			pods.onPod(encodedPod(ready), false)
			if want := []bool{false, true}; !slices.Equal(notifications, want) {
				t.Errorf("got the notifications %v, want %v", notifications, want)
			}
		})
	}
}

func TestPodStart_FailingStartsDoNotBlockDeletion(t *testing.T) {
	var deletions atomic.Int64
	pods := newTestPodManager(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			deletions.Add(1)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	for i := range cap(pods.starts) + 1 {
		pods.onPod(encodedPod(podInPhase(i, corev1.PodPending)), false)
	}
	poll.Until(t, time.Minute, "the starts hold all workers", func() bool { return len(pods.starts) == cap(pods.starts) })

	terminating := podInPhase(cap(pods.starts)+1, corev1.PodRunning)
	terminating.DeletionTimestamp = new(metav1.Now())
	pods.onPod(encodedPod(terminating), false)
	poll.Until(t, time.Minute, "the node deletes the pod", func() bool { return deletions.Load() == 1 })
}

func TestPodStart_NewListRepeatsTheDeletion(t *testing.T) {
	var deletions atomic.Int64
	pods := newTestPodManager(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			deletions.Add(1)
		}
	})
	terminating := podInPhase(0, corev1.PodPending)
	terminating.DeletionTimestamp = new(metav1.Now())
	pods.onPod(encodedPod(terminating), false)

	pods.beginList()
	pods.onPod(encodedPod(terminating), false)
	poll.Until(t, time.Minute, "the node deletes the pod again", func() bool { return deletions.Load() == 2 })
}

func TestPodStart_CombinedStatusesSendTheIPFirst(t *testing.T) {
	patches := make(chan corev1.Pod, statusPatchesPerPod)
	pods := newTestPodManager(t, func(_ http.ResponseWriter, r *http.Request) {
		var patch corev1.Pod
		if strings.HasSuffix(r.URL.Path, "/status") && json.NewDecoder(r.Body).Decode(&patch) == nil {
			patches <- patch
		}
	})
	pods.node.behavior.combinesStatuses = true
	if err := pods.node.startPod(t.Context(), podRef{"n", "p", "u"}, encodedPod(podInPhase(0, corev1.PodPending)), 0); err != nil || len(patches) != 2 {
		t.Fatalf("got %d status updates and error %v, want two updates", len(patches), err)
	}
	if got := (<-patches).Status; got.StartTime == nil || got.PodIP == "" || got.ContainerStatuses[0].State.Waiting == nil {
		t.Errorf("got %+v, want the status of a pod with an IP whose container waits", got)
	}
	if got := (<-patches).Status; got.Phase != corev1.PodRunning || !got.ContainerStatuses[0].Ready {
		t.Errorf("got %+v, want the status of a ready pod", got)
	}
}
