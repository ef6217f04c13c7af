package nodefeed

import (
	"bufio"
	"bytes"
	"context"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// nodeChanges lists changes of a Node, and whether noded needs them.
var nodeChanges = []struct {
	name   string
	sent   bool
	change func(*v1.Node)
}{
	{"heartbeat", false, func(n *v1.Node) { n.Status.Conditions[0].LastHeartbeatTime = metav1.Unix(2e9, 0) }},
	{"images", false, func(n *v1.Node) { n.Status.Images = nil }},
	{"volumes", false, func(n *v1.Node) { n.Status.VolumesInUse = []v1.UniqueVolumeName{"a"} }},
	{"other annotation", false, func(n *v1.Node) { n.Annotations["example.com/a"] = "b" }},
	{"other taint", false, func(n *v1.Node) { n.Spec.Taints = []v1.Taint{{Key: v1.TaintNodeDiskPressure}} }},
	{"UID", true, func(n *v1.Node) { n.UID = "new" }},
	{"label", true, func(n *v1.Node) { n.Labels["rack"] = "1" }},
	{"deletion", true, func(n *v1.Node) { n.DeletionTimestamp = &n.CreationTimestamp }},
	{"cordon", true, func(n *v1.Node) { n.Spec.Unschedulable = true }},
	{"pod CIDRs", true, func(n *v1.Node) { n.Spec.PodCIDRs = append(n.Spec.PodCIDRs, "fd00::/64") }},
	{"suspension", true, func(n *v1.Node) { n.Spec.Taints = []v1.Taint{{Key: autoscaling.SuspendedTaint}} }},
	{"address", true, func(n *v1.Node) { n.Status.Addresses[0].Address = "192.0.2.1" }},
	{"readiness", true, func(n *v1.Node) { n.Status.Conditions[0].Status = v1.ConditionUnknown }},
	{"boot ID", true, func(n *v1.Node) { n.Status.NodeInfo.BootID = "new" }},
	{"runtime", true, func(n *v1.Node) { n.Status.NodeInfo.ContainerRuntimeVersion = "containerd://2" }},
	{"report feature", true, func(n *v1.Node) { n.Status.DeclaredFeatures = []string{pool.NodeReportFeature} }},
	{"report", true, func(n *v1.Node) { n.Annotations[pool.NodeReportKey] = "{}" }},
	{"security report", true, func(n *v1.Node) { n.Annotations[security.NodeAnnotation] = "{}" }},
	{"WireGuard key", true, func(n *v1.Node) { n.Annotations[security.WireGuardKeyAnnotation] = "k" }},
	{"WireGuard state", true, func(n *v1.Node) { n.Annotations[security.WireGuardStateAnnotation] = "s" }},
}

func TestPublisher_SendsOnlyChangesThatNodesRead(t *testing.T) {
	for _, c := range nodeChanges {
		p, n := newTestPeer(t, 1), testNode(0)
		before := p.publisher.current.Load()
		c.change(n)
		p.set(n)
		p.publisher.publish()
		if got := p.publisher.current.Load() != before; got != c.sent {
			t.Errorf("%s: got sent %v, want %v", c.name, got, c.sent)
		}
	}
}

// startInformer returns a function that waits until the informer's handlers have seen exactly the Nodes of a peer.
func startInformer(t *testing.T, api typedcore.CoreV1Interface) (await func(*testPeer)) {
	informer := newReceiver().NewInformer(api)
	var mu sync.Mutex
	seen := map[string]*v1.Node{}
	set := func(o any) {
		mu.Lock()
		defer mu.Unlock()
		n := o.(*v1.Node)
		if seen[n.Name] = n; len(n.Status.Images) > 0 {
			t.Errorf("got %s with its images, want a projection", n.Name)
		}
	}
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: set, UpdateFunc: func(_, o any) { set(o) }, DeleteFunc: func(o any) {
		mu.Lock()
		defer mu.Unlock()
		name, _ := cache.DeletionHandlingMetaNamespaceKeyFunc(o)
		delete(seen, name)
	}}); err != nil {
		t.Fatal(err)
	}
	go informer.RunWithContext(t.Context())
	return func(p *testPeer) {
		t.Helper()
		poll.Until(t, 2*time.Minute, "the informer has the stored Nodes", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return informer.HasSynced() && sameProjections(seen, p.stored())
		}, poll.Every(20*time.Millisecond))
	}
}

func TestInformer_MatchesTheStoreAcrossPeers(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	peers := []*testPeer{newTestPeer(t, 0), newTestPeer(t, 0)}
	api, moveTo := connect(t, peers[0])
	await := startInformer(t, api)
	for round := range 20 {
		await(peers[0])
		if round%5 == 4 {
			slices.Reverse(peers)
			moveTo(peers[0])
		}
		for range 50 {
			n, deleted := testNode(random.IntN(150)), random.IntN(4) == 0
			nodeChanges[random.IntN(len(nodeChanges))].change(n)
			for _, p := range peers {
				p.write(n, deleted)()
			}
		}
	}
	await(peers[0])
}

func TestInformer_WatchesOnlyWhileThePeerDeniesTheFeed(t *testing.T) {
	t.Parallel()
	denying, serving := newTestPeer(t, 3), newTestPeer(t, 4)
	denying.denial.Store(http.StatusForbidden)
	api, moveTo := connect(t, denying)
	await := startInformer(t, api)
	await(denying)
	poll.Until(t, time.Minute, "the informer watches", func() bool { return denying.watches.Load() == 1 })
	moveTo(serving)
	await(serving)
	serving.set(testNode(7)) // The ordinary watch of a testPeer would not deliver this.
	await(serving)
	moveTo(denying)
	await(denying)
}

func TestSource_OrdinaryWatchEndsTheOutage(t *testing.T) {
	t.Parallel()
	p := newTestPeer(t, 3)
	p.denial.Store(http.StatusServiceUnavailable)
	api, _ := connect(t, p)
	s := &source{api: api, receiver: newReceiver(), usesWatch: true, hasWatched: true}
	w, err := s.watch(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if got := s.receiver.Outage(); got != 0 {
		t.Errorf("got an outage of %v, want none", got)
	}
}

func TestFollow_ResumesOnAnotherPeer(t *testing.T) {
	a, b, r := newTestPeer(t, 500), newTestPeer(t, 500), &replica{}
	if got, err := resume(t, r, a); got != 500 || err != nil {
		t.Fatalf("got %d Nodes, %v; want 500", got, err)
	}
	b.noQuorum.Store(true)
	if got, err := resume(t, r, b); got != 0 || err != nil {
		t.Fatalf("without changes: got %d Nodes, %v; want none", got, err)
	}
	b.set(testNode(500))
	b.write(testNode(3), true)()
	if got, err := resume(t, r, b); got > 20 || err != nil || !sameProjections(r.nodes(), b.stored()) {
		t.Fatalf("got %d Nodes, %v; want the stored state from two buckets", got, err)
	}
}

func TestFollow_LowerRevisionNeedsAQuorum(t *testing.T) {
	ahead, behind, r := newTestPeer(t, 5), newTestPeer(t, 3), &replica{}
	if _, err := resume(t, r, ahead); err != nil {
		t.Fatal(err)
	}
	behind.noQuorum.Store(true)
	if _, err := resume(t, r, behind); !apierrors.IsServiceUnavailable(err) || len(r.nodes()) != 5 {
		t.Errorf("stale peer: got %v and %d Nodes, want status 503 and 5 Nodes", err, len(r.nodes()))
	}
	if got, err := resume(t, &replica{}, behind); got != 3 || err != nil {
		t.Errorf("a node that starts without a quorum: got %d Nodes, %v; want 3", got, err)
	}
	behind.noQuorum.Store(false)
	if _, err := resume(t, r, behind); err != nil || !sameProjections(r.nodes(), behind.stored()) {
		t.Errorf("restored peer: got %v and %d Nodes, want the 3 restored Nodes", err, len(r.nodes()))
	}
}

func TestBarrier_WaitsForEventsThatArriveOutOfOrder(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPeer(t, 3)
			deliver := p.write(testNode(0), deleted)
			p.set(testNode(1))
			if p.barrier.wait(p.Revision()) == nil {
				t.Errorf("deletion %v: got no error while an event is missing, want one", deleted)
			}
			time.AfterFunc(time.Second, deliver)
			if err := p.barrier.wait(p.Revision()); err != nil {
				t.Error(err)
			}
		})
	}
}

// blockedWriter accepts only the readiness frame until unblocked is closed.
type blockedWriter struct {
	*httptest.ResponseRecorder
	unblocked chan struct{}
}

func (w blockedWriter) Write(b []byte) (int, error) {
	if len(b) > 0 && b[0] != frameReadiness {
		<-w.unblocked
	}
	return w.ResponseRecorder.Write(b)
}

func (r *replica) read(data []byte) (batches int) {
	_ = newReceiver().readBatches(bufio.NewReader(bytes.NewReader(data)), &Uplink{}, &r.position, func(u Update) error { // It always ends with an error.
		r.apply(u)
		batches++
		return nil
	}, func() {})
	return batches
}

func TestServer_SlowNodeSkipsBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, w := newTestPeer(t, 3), blockedWriter{httptest.NewRecorder(), make(chan struct{})}
		var stream sync.WaitGroup
		stream.Go(func() { p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, Path, nil)) })
		for i := range 10 {
			time.Sleep(time.Second)
			p.write(testNode(i), i == 0)()
		}
		time.Sleep(time.Second)
		close(w.unblocked)
		time.Sleep(2 * heartbeatInterval)
		_, unregister := p.register(context.Background(), "node-0", &Session{}) // A second stream of the node ends the first.
		unregister()
		stream.Wait()
		r := &replica{}
		if got := r.read(w.Body.Bytes()); got != 2 || !sameProjections(r.nodes(), p.stored()) {
			t.Errorf("got %d batches and %d Nodes, want 2 and 9", got, len(r.nodes()))
		}
	})
}

func TestReadBatches_IncompleteBatchHasNoEffect(t *testing.T) {
	current := newTestPeer(t, 2).publisher.current.Load()
	for _, data := range [][]byte{current.batch, slices.Concat(current.framesSince(&Position{}, 2)...)} {
		r := &replica{}
		for length := range data {
			if r.read(data[:length]) != 0 || r.position != (Position{}) {
				t.Fatalf("%d of %d bytes changed the replica, want no change", length, len(data))
			}
		}
		if r.read(data) != 1 || r.position.digests != current.position().digests {
			t.Error("the digests differ after the whole batch, want the peer's")
		}
	}
}

func TestServer_RefusesBadRequests(t *testing.T) {
	for want, change := range map[int]func(*http.Request){
		http.StatusMethodNotAllowed: func(r *http.Request) { r.Method = http.MethodPost },
		http.StatusForbidden:        func(r *http.Request) { r.Header.Set("User-Agent", "admin") },
		http.StatusBadRequest:       func(r *http.Request) { r.Header.Set(positionHeader, "AAAA") },
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, Path, nil)
		change(r)
		if newTestPeer(t, 0).ServeHTTP(w, r); w.Code != want {
			t.Errorf("got status %d, want %d", w.Code, want)
		}
	}
}

// BenchmarkStatusUpdate measures all that a routine status update costs the feed of a peer with 5,000 Nodes.
func BenchmarkStatusUpdate(b *testing.B) {
	p := newTestPeer(b, 5000)
	n := p.stored()["node-1"]
	b.ReportAllocs()
	for b.Loop() {
		p.EventHandler().OnUpdate(n, n)
	}
	b.ReportMetric(float64(len(slices.Concat(p.publisher.current.Load().framesSince(&Position{}, 0)...))), "first-batch-bytes")
}
