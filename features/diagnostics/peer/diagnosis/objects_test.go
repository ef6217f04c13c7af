package diagnosis

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func TestIsOOMLoop_NeedsRepeatedAndRecentKills(t *testing.T) {
	now := time.Now()
	for _, test := range []struct {
		restarts int32
		reason   string
		running  time.Duration
		want     bool
	}{{2, "OOMKilled", time.Minute, true}, {1, "OOMKilled", time.Minute, false}, {9, "OOMKilled", time.Hour, false}, {9, "Error", time.Minute, false}} {
		status := corev1.ContainerStatus{RestartCount: test.restarts}
		status.State.Running = &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(now.Add(-test.running))}
		status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{Reason: test.reason}
		if got := isOOMLoop(status, now); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestWorkloadWarnings_GroupsPodsByImage(t *testing.T) {
	var pods []*corev1.Pod
	for _, name := range []string{"failed", "d", "c", "b", "a"} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}
		pod.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "app:1"}}
		pod.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: "init", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ErrImagePull"}}}}
		pods = append(pods, pod)
	}
	pods[0].Status.Phase = corev1.PodFailed
	const want = "shop/a, shop/b, shop/c and 1 more"
	if got := workloadWarnings(podtable.FromPods(pods), time.Now()); len(got) != 1 || got[0].Subject != "app:1" || !strings.Contains(got[0].Message, want) {
		t.Errorf("got %+v, want one warning for app:1 with %q", got, want)
	}
}

func TestLoadBalancerAddresses_ComeOnlyFromTheStatus(t *testing.T) {
	service := &corev1.Service{Spec: corev1.ServiceSpec{LoadBalancerIP: "192.0.2.7", ExternalIPs: []string{"192.0.2.8"}}}
	service.Annotations = map[string]string{pool.GivenKey: "192.0.2.9@default,192.0.2.100@default"}
	service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.100"}, {IP: "127.0.0.1"}, {Hostname: "lb.example.com"}}
	if got := loadBalancerAddresses(service, false); len(got) != 1 || got[0].Address.String() != "192.0.2.100" || !got[0].L2 {
		t.Errorf("got %+v, want only the L2 address 192.0.2.100", got)
	}
}

func TestConnectToWebhook_VerifiesTheCertificate(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("got a request, want only a handshake") }))
	defer server.Close()
	trusted := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for bundle, wantSuccess := range map[string]bool{string(trusted): true, "": false, "garbage": false} {
		err := (&API{}).connectToWebhook(t.Context(), admissionv1.WebhookClientConfig{URL: &server.URL, CABundle: []byte(bundle)})
		if (err == nil) != wantSuccess {
			t.Errorf("caBundle %.20q: got the error %v, want success: %v", bundle, err, wantSuccess)
		}
	}
}

func TestIsStuckPending_AllowsAMinute(t *testing.T) {
	now := time.Now()
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(now)}}
	if early, late := isStuckPending(service, now), isStuckPending(service, now.Add(time.Hour)); early || !late {
		t.Errorf("got %v at once and %v after an hour, want false and true", early, late)
	}
}

func TestStuckPodNotes_CountsByCause(t *testing.T) {
	now := time.Now()
	waiting := func(name, reason string, age time.Duration) *corev1.Pod {
		state := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: "private"}}
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, CreationTimestamp: metav1.NewTime(now.Add(-age))},
			Status:     corev1.PodStatus{Phase: corev1.PodPending, ContainerStatuses: []corev1.ContainerStatus{{State: state}}},
		}
	}
	large := waiting("large", "", 0)
	large.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable}}
	notes := StuckPodNotes(podtable.FromPods([]*corev1.Pod{
		large, waiting("a", "CrashLoopBackOff", 0), waiting("env", "CreateContainerConfigError", 0),
		waiting("volume", "ContainerCreating", time.Hour), waiting("new", "ContainerCreating", time.Second),
	}), now)
	const want = "crashing: 1 of 5 pods (shop/a); still pending: 1 of 5 pods (shop/volume); " +
		"unable to start a container: 1 of 5 pods (shop/env); unschedulable: 1 of 5 pods (shop/large)"
	if got := strings.Join(health.Messages(notes), "; "); got != want || len(health.Problems(notes)) > 0 {
		t.Errorf("got %+v, want only the notes %q", notes, want)
	}
}

type podCache struct {
	feature.API
	pods []*podtable.Row
}

func (c podCache) CachedNodesAndPods() (kubernetes.Interface, []*corev1.Node, []*podtable.Row, error) {
	return nil, nil, c.pods, nil
}

func TestStartingPodsNote_CountsWhatIsNotStuck(t *testing.T) {
	now := time.Now()
	pending := func(name string, age time.Duration) *corev1.Pod {
		meta := metav1.ObjectMeta{Namespace: "shop", Name: name, CreationTimestamp: metav1.NewTime(now.Add(-age))}
		return &corev1.Pod{ObjectMeta: meta, Status: corev1.PodStatus{Phase: corev1.PodPending}}
	}
	api := podCache{pods: podtable.FromPods([]*corev1.Pod{pending("new", time.Second), pending("stuck", time.Hour)})}
	got := Doctor{Peer: &feature.Peer{API: api}}.Feature().Details(t.Context(), nil)
	if want := "starting or not ready: 1 of 2 pods (shop/new)"; len(got) != 2 || got[1].Message != want {
		t.Errorf("got %v, want %q", got, want)
	}
}
