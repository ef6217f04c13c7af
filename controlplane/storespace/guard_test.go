package storespace

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// testPeer has 1 GiB of memory, unless a test changes that.
type testPeer struct {
	Guard
	capacity         uint64
	measured, actual int64 // the live heap at the last collection and now, in MiB
	collections      uint64
	others           []raftfsm.PeerStatus
	leader           raftfsm.PeerID
}

func newTestPeer(liveMiB int64) *testPeer {
	p := &testPeer{capacity: 1 << 30, measured: liveMiB, actual: liveMiB}
	p.Memory = &MemoryMonitor{
		Store: store.New(store.Options{}), Self: 1, Name: "first", Log: slog.New(slog.DiscardHandler),
		Status: func(context.Context) raftfsm.Status { return raftfsm.Status{Peers: p.others, Leader: p.leader} },
		Process: Process{
			Live:     func() (int64, uint64) { return p.measured << 20, p.collections },
			Capacity: func() uint64 { return p.capacity },
			Collect:  func() { p.measured, p.collections = p.actual, p.collections+1 },
		},
	}
	return p
}

func putOfSize(key string, size int) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: mebibyte[:size]}}
}

// send proposes a write for a request of the form "USER VERB RESOURCE[.GROUP][/SUBRESOURCE]".
func (p *testPeer) send(t *testing.T, description string, r *pb.InternalRaftRequest) error {
	words := strings.Fields(description)
	who, info := &user.DefaultInfo{Name: words[0]}, &request.RequestInfo{Verb: words[1]}
	if who.Name == "node" {
		who.Groups = []string{user.NodesGroup}
	}
	info.Resource, info.Subresource, _ = strings.Cut(words[2], "/")
	info.Resource, info.APIGroup, _ = strings.Cut(info.Resource, ".")
	ctx := request.WithRequestInfo(request.WithUser(t.Context(), who), info)
	result, err := p.KubernetesProposer(store.NewLocal(p.Memory.Store)).Propose(ctx, r)
	return cmp.Or(err, result.Err)
}

func TestGuard_KubernetesWrites(t *testing.T) {
	for _, c := range []struct {
		request  string
		from, to int      // the size of the object, where 0 is none
		upTo     pressure // the highest pressure at which the write succeeds
	}{
		{"admin create pods", 0, 500, noPressure},
		{"system:apiserver create pods", 0, 500, noPressure},
		{"node create events", 0, 500, noPressure},
		{"admin create endpoints", 0, 500, noPressure},
		{"system:apiserver create roles.example.com", 0, 500, noPressure},
		{"admin update configmaps", 500, 5000, noPressure},
		{"admin update widgets.example.com/status", 500, 500_000, noPressure},
		{"admin update widgets.example.com/status", 500, 5000, atLimit},
		{"system:serviceaccount:kube-system:endpointslice-controller create endpointslices.discovery.k8s.io", 0, 500, atLimit},
		{"node create certificatesigningrequests.certificates.k8s.io", 0, 500, atLimit},
		{"node patch pods/status", 500, 3000, reserveUsed},
		{"admin patch deployments.apps/scale", 500, 700, reserveUsed},
		{"admin patch configmaps", 5000, 4900, reserveUsed},
		{"admin delete namespaces", 500, 900, reserveUsed},
		{"admin delete pods", 500, 900, reserveUsed},
		{"system:apiserver create clusterroles.rbac.authorization.k8s.io", 0, 500, reserveUsed},
	} {
		for level, live := range map[pressure]int64{noPressure: 500, atLimit: 520, reserveUsed: 650} {
			p := newTestPeer(live)
			if c.from > 0 {
				must(t, p.Memory.Store.Apply(putOfSize("key", c.from)).Err)
			}
			err := p.send(t, c.request, putOfSize("key", c.to))
			if want := level <= c.upTo; want && err != nil || !want && !apierrors.IsForbidden(err) {
				t.Errorf("%s with %d MiB in use: got %v, want admitted=%v", c.request, live, err, want)
			}
		}
	}
}

// Otherwise an upgrade that drains each node in turn would remove all pods of the cluster.
func TestGuard_EvictionWaitsWhileNoPodCanBeCreated(t *testing.T) {
	for _, live := range []int64{500, 520, 650} {
		p := newTestPeer(live)
		must(t, p.Memory.Store.Apply(putOfSize("pod", 500)).Err)
		createErr := p.send(t, "system:apiserver create pods", putOfSize("replacement", 500))
		err := p.send(t, "admin create pods/eviction", putOfSize("pod", 900))
		if createErr == nil && err != nil || createErr != nil && !apierrors.IsTooManyRequests(err) {
			t.Errorf("with %d MiB in use: got %v for an eviction and %v for its replacement, want both or neither refused", live, err, createErr)
		}
		if err := p.Memory.CheckSpace(); (err == nil) != (createErr == nil) {
			t.Errorf("with %d MiB in use: got %v from CheckSpace, but %v for a new pod", live, err, createErr)
		}
	}
}

func TestGuard_SmallUpdatesAddUp(t *testing.T) {
	p := newTestPeer(520)
	must(t, p.Memory.Store.Apply(putOfSize("key", 100)).Err)
	size := 100
	for size < 10_000 && p.send(t, "admin update pods", putOfSize("key", size+10)) == nil {
		size += 10
	}
	if size != 1120 {
		t.Errorf("got an object of %d bytes, want 1120", size)
	}
}

func TestGuard_ExistingObjectIsAConflict(t *testing.T) {
	p := newTestPeer(520)
	must(t, p.Memory.Store.Apply(putOfSize("key", 100)).Err)
	must(t, p.send(t, "admin create pods", &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{
			{Key: []byte("key"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}},
			{Key: []byte("namespace"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}},
		},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: putOfSize("key", 5000).Put}}},
	}}))
	if got := storedVersion(p.Memory.Store, []byte("key")).ValueLen(); got != 100 {
		t.Errorf("got %d bytes, want the original 100", got)
	}
}

func TestGuard_FloodsSpareHeartbeatsAndDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPeer(650)
		must(t, p.Memory.Store.Apply(putOfSize("key", 1000)).Err)
		var rewrite, create error
		for i := range 5000 {
			rewrite = p.send(t, "admin update configmaps", putOfSize("key", 1000))
			create = p.send(t, "admin create leases.coordination.k8s.io", putOfSize(fmt.Sprint(leasePrefix, i), 1000))
		}
		if !apierrors.IsTooManyRequests(rewrite) || !apierrors.IsForbidden(create) {
			t.Errorf("got %v for updates and %v for new Leases, want TooManyRequests and Forbidden", rewrite, create)
		}
		must(t, p.send(t, "admin update leases.coordination.k8s.io", putOfSize(leasePrefix+"0", 1004)))
		must(t, p.send(t, "admin delete configmaps", putOfSize("key", 1020)))
	})
}

func TestGuard_RefusesBeforeTheQuota(t *testing.T) {
	p := newTestPeer(100)
	fill(t, &Manager{Store: p.Memory.Store}, "/a/", 3700)
	if err := p.send(t, "admin create pods", putOfSize("key", 1)); err == nil || !strings.Contains(err.Error(), "store is nearly full") {
		t.Errorf("got %v, want a refusal that names the store", err)
	}
}

func TestGuard_EtcdWrites(t *testing.T) {
	p := newTestPeer(520)
	must(t, p.Memory.Store.Apply(putOfSize("key", 100)).Err)
	inner := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: putOfSize("new", 1).Put}}}}
	nested := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}}
	for i, c := range []struct {
		request *pb.InternalRaftRequest
		want    codes.Code
	}{
		{putOfSize("new", 1), codes.ResourceExhausted},
		{putOfSize("key", 5000), codes.ResourceExhausted},
		{&pb.InternalRaftRequest{Txn: nested}, codes.ResourceExhausted},
		{putOfSize("key", 100), codes.OK},
		{&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("key")}}, codes.OK},
	} {
		if _, err := p.EtcdProposer(store.NewLocal(p.Memory.Store)).Propose(t.Context(), c.request); status.Code(err) != c.want {
			t.Errorf("request %d: got %v, want %v", i, err, c.want)
		}
	}
	if _, err := p.EtcdLeaser(nil).Grant(t.Context(), 0, 10); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("new lease: got %v, want ResourceExhausted", err)
	}
}

func (p *testPeer) expectWarning(t *testing.T, when string, want health.Code) {
	t.Helper()
	runFor(t, 2*checkInterval, p.Memory.Run)
	var got health.Code
	for _, warning := range p.Memory.Warnings() {
		got = warning.Code
	}
	if got != want {
		t.Errorf("%s: got the warning %q, want %q", when, got, want)
	}
}

func TestMemoryMonitor_SmallestPeerDecides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, second := newTestPeer(480), raftfsm.Member{ID: 2, Name: "second"}
		p.capacity = 8 << 30
		p.others = []raftfsm.PeerStatus{{Member: second, Reachable: true}}
		p.expectWarning(t, "without a report of its memory", "")
		p.others[0].Memory = raftfsm.MemoryUsage{Used: 520 << 20, Capacity: 1 << 30}
		p.expectWarning(t, "with a small peer", health.ObjectsRefused)
		p.others[0] = raftfsm.PeerStatus{Member: second}
		p.expectWarning(t, "while it is down", health.PeerMemoryLow)
		p.others = nil
		p.expectWarning(t, "after its removal", "")
	})
}

func TestMemoryMonitor_NamesThePeerWithTheLargestHeap(t *testing.T) {
	for used, want := range map[int64]string{100: "520 MiB are in use on peer first", 600: "600 MiB are in use on peer second"} {
		p := newTestPeer(520)
		p.others = []raftfsm.PeerStatus{{Member: raftfsm.Member{ID: 2, Name: "second"}, Reachable: true, Memory: raftfsm.MemoryUsage{Used: used << 20, Capacity: 8 << 30}}}
		p.Memory.poll(t.Context())
		if got := p.Memory.Warnings()[0].Message; !strings.Contains(got, want) || !strings.Contains(got, "memory of peer first") {
			t.Errorf("got %q, want %q and the limit of peer first", got, want)
		}
	}
}

func TestMemoryMonitor_OneFollowersHeapRefusesNothing(t *testing.T) {
	for _, c := range []struct {
		name     string
		heapsMiB [3]int64 // of this peer and the two others; the limit is 512
		leader   raftfsm.PeerID
		want     health.Code
	}{
		{name: "another follower", heapsMiB: [3]int64{100, 200, 700}, leader: 2, want: health.PeerMemoryLow},
		{name: "a follower of this peer", heapsMiB: [3]int64{200, 700, 100}, leader: 1, want: health.PeerMemoryLow},
		{name: "this follower", heapsMiB: [3]int64{700, 200, 100}, leader: 2, want: health.PeerMemoryLow},
		{name: "both followers", heapsMiB: [3]int64{600, 200, 700}, leader: 2, want: health.ObjectsRefused},
		{name: "the leader", heapsMiB: [3]int64{100, 700, 100}, leader: 2, want: health.ObjectsRefused},
		{name: "the leader and a follower", heapsMiB: [3]int64{100, 600, 700}, leader: 2, want: health.ObjectsRefused},
		{name: "a leader that reports nothing", heapsMiB: [3]int64{100, 0, 700}, leader: 2, want: health.ObjectsRefused},
	} {
		p := newTestPeer(c.heapsMiB[0])
		p.leader = c.leader
		for i, used := range c.heapsMiB[1:] {
			p.others = append(p.others, raftfsm.PeerStatus{
				Member: raftfsm.Member{ID: raftfsm.PeerID(i + 2)}, Reachable: true, Memory: raftfsm.MemoryUsage{Used: used << 20, Capacity: 1 << 30},
			})
		}
		p.Memory.poll(t.Context())
		warnings, refusing := p.Memory.Warnings(), p.currentBudget(p.Memory.usage()) != nil
		if len(warnings) != 1 || warnings[0].Code != c.want || refusing != (c.want == health.ObjectsRefused) {
			t.Errorf("large heap on %s: got %v and refusals: %t, want %s", c.name, warnings, refusing, c.want)
		}
	}
}

func TestMemoryMonitor_CollectsOnlyNearTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPeer(300)
		if p.expectWarning(t, "while idle", ""); p.collections != 0 {
			t.Errorf("got %d forced collections, want none", p.collections)
		}
		p.actual = 520
		fill(t, &Manager{Store: p.Memory.Store}, "/a/", 20)
		p.expectWarning(t, "after growth", health.ObjectsRefused)
		p.actual = 300
		p.expectWarning(t, "after deletions", "")
	})
}

func TestLead_FreesHistoryUnderPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newPeers()
		m.Memory = newTestPeer(520).Memory
		for range 50 {
			fill(t, m, "/a/", 1)
		}
		runFor(t, 20*time.Second, m.Lead)
		if got := m.Store.HistorySize(); got != 0 {
			t.Errorf("got %d bytes of history, want none", got)
		}
	})
}
