package storage_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/apitesting"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/generic/registry"
	kstorage "k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/localleaser"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/storage"
	"github.com/tripod-cluster/tripod/store"
)

const simulatedNamespace = "/namespaces/shop"

// simulation has three peers on one log, and one namespace. The namespace is stored as a pod, because only its metadata
// matters. Everything runs in the test's goroutine, so a seed fixes the order.
type simulation struct {
	t      *testing.T
	random *rand.Rand
	peers  []*laggingPeer
	log    []*pb.InternalRaftRequest
	latest *store.Store              // has the whole log
	late   []*pb.InternalRaftRequest // proposals whose requests have timed out, and that can still commit

	// These describe the namespace at the end of the log.
	exists, terminating bool
	phaseChanges        int

	created, createdTooLate int
}

// laggingPeer applies the log only when a write or a linearizable read forces it to.
type laggingPeer struct {
	*simulation
	store            *store.Store
	applied          int
	namespaces, pods kstorage.Interface
}

func newSimulation(t *testing.T, seed uint64, fenced bool) *simulation {
	s := &simulation{t: t, random: rand.New(rand.NewPCG(seed, 0)), latest: store.New(store.Options{})}
	for range 3 {
		p := &laggingPeer{simulation: s, store: store.New(store.Options{})}
		backend, err := storage.New(storage.Options{Store: p.store, Proposer: p, Leaser: localleaser.New(p.store, p), FenceCreates: fenced})
		s.must(err)
		open := func(name string) kstorage.Interface {
			resource := schema.GroupResource{Resource: name}
			options, err := backend.Wrap(generic.RESTOptions{Decorator: registry.StorageWithCacher()}).GetRESTOptions(resource, nil)
			s.must(err)
			config := storagebackend.Config{Prefix: "/registry", Codec: apitesting.TestCodec(codecs, examplev1.SchemeGroupVersion)}
			opened, destroy, err := options.Decorator(config.ForResource(resource), "/"+name, nil, newPod, newPodList, podAttrs, nil, nil)
			s.must(err)
			t.Cleanup(destroy)
			return opened
		}
		p.namespaces, p.pods = open("namespaces"), open("pods")
		s.peers = append(s.peers, p)
	}
	return s
}

func (s *simulation) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func writesPod(r *pb.InternalRaftRequest) bool {
	return strings.HasPrefix(string(r.Txn.Compare[0].Key), "/registry/pods/")
}

func (s *simulation) commit(r *pb.InternalRaftRequest) {
	s.log = append(s.log, r)
	result := s.latest.Apply(proto.CloneOf(r))
	s.must(result.Err)
	if writesPod(r) && r.Txn.Compare[0].GetModRevision() == 0 && result.Response.(*pb.TxnResponse).Succeeded {
		s.created++
		if !s.exists || s.terminating {
			s.createdTooLate++
		}
	}
}

func (p *laggingPeer) catchUp() (last store.Result) {
	for ; p.applied < len(p.log); p.applied++ {
		last = p.store.Apply(proto.CloneOf(p.log[p.applied]))
	}
	return last
}

func (p *laggingPeer) ReadIndex(context.Context) error {
	p.catchUp()
	return nil
}

// Propose lets the namespace change before the write of a pod commits, and sometimes delays that write past its timeout.
func (p *laggingPeer) Propose(_ context.Context, r *pb.InternalRaftRequest) (store.Result, error) {
	if writesPod(r) {
		for p.random.IntN(3) == 0 {
			p.changeNamespace()
		}
		if p.random.IntN(6) == 0 {
			p.late = append(p.late, proto.CloneOf(r))
			return store.Result{}, store.ErrUnknownOutcome
		}
	}
	p.commit(proto.CloneOf(r))
	return p.catchUp(), nil
}

func (s *simulation) anyPeer() *laggingPeer { return s.peers[s.random.IntN(len(s.peers))] }

// changeNamespace takes the namespace to its next phase, or only changes a label.
func (s *simulation) changeNamespace() {
	ctx, namespaces := s.t.Context(), s.anyPeer().namespaces
	update := func(change func(*example.Pod)) {
		s.must(namespaces.GuaranteedUpdate(ctx, simulatedNamespace, newPod(), false, nil, kstorage.SimpleUpdate(func(o runtime.Object) (runtime.Object, error) {
			change(o.(*example.Pod))
			return o, nil
		}), nil))
	}
	switch {
	case !s.exists:
		s.must(namespaces.Create(ctx, simulatedNamespace, &example.Pod{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, newPod(), 0))
		s.exists = true
	case s.terminating:
		s.must(namespaces.Delete(ctx, simulatedNamespace, newPod(), nil, kstorage.ValidateAllObjectFunc, nil, kstorage.DeleteOptions{}))
		s.exists, s.terminating = false, false
	case s.random.IntN(2) == 0:
		update(func(o *example.Pod) { o.DeletionTimestamp = new(metav1.Now()) })
		s.terminating = true
	default:
		update(func(o *example.Pod) { o.Labels = map[string]string{"entry": fmt.Sprint(len(s.log))} })
		return
	}
	s.phaseChanges++
}

// createPod uses a create, or an update that may create as apply does. It returns whether the answer was justified.
func (s *simulation) createPod() (justified bool, err error) {
	pod := &example.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: fmt.Sprint("pod-", s.random.IntN(100))}}
	key, pods, phaseChanges := path.Join("/pods/shop", pod.Name), s.anyPeer().pods, s.phaseChanges
	if s.random.IntN(2) == 0 {
		err = pods.Create(s.t.Context(), key, pod, newPod(), 0)
	} else {
		err = pods.GuaranteedUpdate(s.t.Context(), key, newPod(), true, nil,
			kstorage.SimpleUpdate(func(runtime.Object) (runtime.Object, error) { return pod.DeepCopy(), nil }), nil)
	}
	switch {
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return s.terminating || s.phaseChanges != phaseChanges, err
	case apierrors.IsNotFound(err):
		return !s.exists || s.phaseChanges != phaseChanges, err
	case err == nil || kstorage.IsExist(err):
		stored, rangeErr := s.latest.Range(&pb.RangeRequest{Key: []byte("/registry" + key)})
		s.must(rangeErr)
		return stored.Count == 1, err
	}
	return apierrors.IsTimeout(err), err
}

func (s *simulation) run() {
	for step := range 150 {
		switch choice := s.random.IntN(8); {
		case choice == 0 && len(s.late) > 0:
			s.commit(s.late[0])
			s.late = s.late[1:]
		case choice < 3:
			s.changeNamespace()
		default:
			if justified, err := s.createPod(); !justified {
				s.t.Fatalf("step %d: got %v with exists=%t and terminating=%t, want an answer that fits the store", step, err, s.exists, s.terminating)
			}
		}
	}
}

// The property: at the revision at which an object is created, its namespace exists and is not terminating. A request is
// refused only if that was not so at some time while it ran.
func TestFenceCreates_NoObjectIsCreatedAfterTermination(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := newSimulation(t, seed, true)
			if s.run(); s.createdTooLate > 0 || s.created == 0 {
				t.Errorf("got %d objects, %d of them outside an active namespace, want some, and none outside", s.created, s.createdTooLate)
			}
		})
	}
}

func TestFenceCreates_SimulationFindsLateObjectsWithoutIt(t *testing.T) {
	s := newSimulation(t, 0, false)
	if s.run(); s.createdTooLate == 0 {
		t.Error("got no object outside an active namespace, want some")
	}
}
