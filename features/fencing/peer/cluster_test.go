package peer

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// expiredAfter applies to the lease time with which a testCluster starts.
const expiredAfter = fencing.Duration + fencing.Margin

// testCluster has two peers on one store, and hosts that run the real holder and witness. Its time is simulated.
type testCluster struct {
	t         *testing.T
	kube      *fake.Clientset
	peers     [2]*Manager
	clusterID atomic.Uint64
	paused    atomic.Bool
	// syncsFail means that the peers receive the requests for renewals, but cannot answer them.
	syncsFail  bool
	started    time.Time
	stopLeader func()

	mu    sync.Mutex
	hosts map[string]*testHost
}

type testHost struct {
	name     string
	holder   fencing.Holder
	witness  *fencing.Witness
	answered map[string]time.Duration
	nextSync time.Duration
	release  bool

	exempt                     []string
	down, cutFromPeers, bmcOff bool
	// blocksPeers means that a firewall drops the connections from the peers to the witness.
	blocksPeers bool
	// cutFromWitnesses means that the host's own renewals do not arrive.
	cutFromWitnesses bool
	// address is where the witness listens, if that matters.
	address string
	bonds   []fencing.Bond
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testNode(name string) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID("uid-" + name)},
		Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.1"}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}},
		},
	}
}

func testPod(name, node, ownerKind string, claims ...string) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), OwnerReferences: []metav1.OwnerReference{{Kind: ownerKind, Controller: new(true)}}},
		Spec:       corev1.PodSpec{NodeName: node},
	}
	for _, claim := range claims {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}})
	}
	return pod
}

// withCluster runs a test on the armed nodes n1, n2 and so on. The StatefulSet pod db is on n1.
func withCluster(t *testing.T, nodes int, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, kube: fake.NewSimpleClientset(), started: time.Now(), hosts: map[string]*testHost{}}
		c.clusterID.Store(1)
		local := store.New(store.Options{})
		kv, factory := records.Store{Local: local, Proposer: store.NewLocal(local)}, informers.NewSharedInformerFactory(c.kube, 0)
		for i := range c.peers {
			c.peers[i] = New(Config{
				Records: kv, ClusterID: c.clusterID.Load, AskWitness: c.askWitness, ConfirmOff: c.confirmOff, Log: slog.New(slog.DiscardHandler),
				Paused:      c.paused.Load,
				PeerMatcher: func() func(*corev1.Node) bool { return func(*corev1.Node) bool { return false } },
			})
			if err := c.peers[i].Connect(c.kube, factory); err != nil {
				t.Fatal(err)
			}
			go c.peers[i].leases.run(t.Context())
		}
		for i := range nodes {
			name := fmt.Sprint("n", i+1)
			must(t, c.kube.Tracker().Add(testNode(name)))
			c.hosts[name] = &testHost{name: name, holder: fencing.Holder{ID: rand.Text()}, witness: fencing.NewWitness(fencing.WitnessState{ID: name}, 0)}
		}
		must(t, c.kube.Tracker().Add(testPod("db", "n1", "StatefulSet", "data")))
		factory.Start(t.Context().Done())
		synctest.Wait()
		c.stopLeader = c.lead(0)
		c.setLeaseTime("6s")
		c.advance(6 * time.Second)
		for name := range c.hosts {
			if s := c.status(name); s.State != fencingapi.FencingArmed || s.WitnessesChanging || c.node(name).Annotations[fencing.Annotation] != fencing.Enabled {
				t.Fatalf("got %+v after enabling, want an annotated and armed node with its final witnesses", s)
			}
		}
		c.advance(15 * time.Second)
		test(t, c)
	})
}

func (c *testCluster) lead(i int) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := c.peers[i].Lead(ctx, func() {}); ctx.Err() == nil {
			c.t.Errorf("the leader stopped: %v", err)
		}
	}()
	stop = func() { cancel(); <-done }
	c.t.Cleanup(stop)
	return stop
}

func (c *testCluster) configure(enabled bool, maxFenced string) {
	c.t.Helper()
	must(c.t, c.peers[1].Configure(c.t.Context(), fencingapi.FencingRequest{Enabled: enabled, MaxFenced: maxFenced}))
}

func (c *testCluster) setLeaseTime(text string) {
	c.t.Helper()
	must(c.t, c.peers[1].Configure(c.t.Context(), fencingapi.FencingRequest{Enabled: true, LeaseTime: text}))
}

func (c *testCluster) askWitness(ctx context.Context, w fencing.WitnessRef, route fencing.WitnessRoute, ref fencing.LeaseRef) (fencing.WitnessStatus, error) {
	c.mu.Lock()
	h := c.hosts[w.Node]
	if h.down || h.cutFromPeers || h.blocksPeers || h.address != "" && h.address != w.Address {
		c.mu.Unlock()
		<-ctx.Done()
		return fencing.WitnessStatus{}, ctx.Err()
	}
	defer c.mu.Unlock()
	if route.Path == fencing.RevokeRoute.Path {
		h.witness.Revoke(ref)
	}
	return h.witness.Status(ref, time.Since(c.started)), nil
}

func (c *testCluster) confirmOff(_ context.Context, node string) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[node].bmcOff, nil
}

// advance lets whole seconds pass. The hosts act at the end of each, and a fenced host must never have a valid lease.
func (c *testCluster) advance(d time.Duration) {
	c.t.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		synctest.Wait()
		for i := range len(c.hosts) {
			c.change(func(h *testHost) {
				now := time.Since(c.started)
				if !h.down {
					c.runHost(h, now)
				}
				if !h.bmcOff && h.holder.MayStart(now) && c.peers[1].leases.get(h.name).Lease.State == fencing.Fenced {
					c.t.Fatalf("%s is fenced while its lease is valid", h.name)
				}
			}, fmt.Sprint("n", i+1))
			synctest.Wait()
		}
	}
}

func (c *testCluster) runHost(h *testHost, now time.Duration) {
	report := fencing.NodeReport{WitnessID: h.name, WitnessPort: fencing.DefaultWitnessPort, Bonds: h.bonds}
	round, renewals, wasArmed, answered := h.holder.NewRound(now), 0, h.holder.Armed, map[string]time.Duration{}
	for _, w := range round.Witnesses {
		last, known := h.answered[w.Node]
		other := c.hosts[w.Node]
		if !other.down && !h.cutFromWitnesses && other.witness.Renew(h.name, fencing.RenewRequest{Lease: round.Lease, WitnessID: w.ID}, now).Renewed {
			renewals++
		}
		if !other.down || !known {
			last = now
		}
		if answered[w.Node] = last; now-last >= fencing.Duration {
			report.Unresponsive = append(report.Unresponsive, w.Node)
		}
	}
	h.answered = answered
	renewed := h.holder.Renewed(round, renewals)
	if renewed && !h.release {
		h.holder.Arm(now)
	}
	if h.cutFromPeers {
		return
	}
	for _, p := range c.peers {
		p.reportSuspects(h.name, fencing.SuspectReport{Leases: h.witness.Suspects(now, time.Minute)})
	}
	if renewed && wasArmed == h.holder.Armed && len(report.Unresponsive) == 0 && now < h.nextSync {
		return
	}
	h.holder.FinishCleanup(h.holder.Cleanup)
	request := h.holder.NewRequest(h.exempt, h.release)
	request.Report = report
	if c.syncsFail {
		ctx, cancel := context.WithCancel(c.t.Context())
		cancel()
		for _, p := range c.peers {
			if _, err := p.sync(ctx, h.name, request); err == nil {
				c.t.Fatal("a request succeeded after its timeout")
			}
		}
		return
	}
	response, err := c.peers[1].sync(c.t.Context(), h.name, request)
	must(c.t, err)
	h.holder.Synced(request, response, now, now)
	h.release, h.nextSync = !response.Enabled, now+fencing.SyncInterval
	if response.SyncAfterSeconds > 0 {
		h.nextSync = now + time.Duration(response.SyncAfterSeconds)*time.Second
	}
	if h.holder.Armed && max(fencing.Duration, response.LeaseTime) != response.Lease.LeaseTime() {
		h.nextSync = 0
	}
}

func (c *testCluster) change(f func(*testHost), names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		f(c.hosts[name])
	}
}

func disconnect(h *testHost) { h.down = true }
func reconnect(h *testHost)  { h.down = false }

func (c *testCluster) status(name string) fencingapi.FencingNode {
	c.t.Helper()
	status, err := c.peers[1].Status()
	must(c.t, err)
	return status.Nodes[slices.IndexFunc(status.Nodes, func(n fencingapi.FencingNode) bool { return n.Name == name })]
}

func (c *testCluster) wantState(want fencingapi.FencingState, names ...string) {
	c.t.Helper()
	for _, name := range names {
		if got := c.status(name); got.State != want {
			c.t.Fatalf("got %+v, want the state %s", got, want)
		}
	}
}

func (c *testCluster) wantPods(want ...string) {
	c.t.Helper()
	pods, err := c.kube.CoreV1().Pods("shop").List(c.t.Context(), metav1.ListOptions{})
	must(c.t, err)
	var got []string
	for _, pod := range pods.Items {
		got = append(got, pod.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Fatalf("got the pods %q, want %q", got, want)
	}
}

func (c *testCluster) node(name string) *corev1.Node {
	c.t.Helper()
	node, err := c.kube.CoreV1().Nodes().Get(c.t.Context(), name, metav1.GetOptions{})
	must(c.t, err)
	return node
}

func (c *testCluster) addTaint(name, key string, effect corev1.TaintEffect) {
	c.t.Helper()
	node := c.node(name)
	node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: key, Effect: effect})
	_, err := c.kube.CoreV1().Nodes().Update(c.t.Context(), node, metav1.UpdateOptions{})
	must(c.t, err)
}
