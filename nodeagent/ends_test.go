package nodeagent

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	eventsapi "github.com/containerd/containerd/api/services/events/v1"
	"github.com/containerd/containerd/api/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"
)

// teller is a containerd with one container, "c" of the pod p, that tells of ends.
type teller struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	eventsapi.UnimplementedEventsServer
	exited atomic.Bool
	tell   chan bool // true: that the container has ended; false: the stream breaks
}

func (*teller) ListPodSandbox(context.Context, *runtimeapi.ListPodSandboxRequest) (*runtimeapi.ListPodSandboxResponse, error) {
	return &runtimeapi.ListPodSandboxResponse{}, nil
}

func (r *teller) ListContainers(context.Context, *runtimeapi.ListContainersRequest) (*runtimeapi.ListContainersResponse, error) {
	c := &runtimeapi.Container{Id: "c", State: runtimeapi.ContainerState_CONTAINER_RUNNING, Labels: map[string]string{ktypes.KubernetesPodUIDLabel: "p", ktypes.KubernetesPodNameLabel: "p"}}
	if r.exited.Load() {
		c.State = runtimeapi.ContainerState_CONTAINER_EXITED
	}
	return &runtimeapi.ListContainersResponse{Containers: []*runtimeapi.Container{c}}, nil
}

func (r *teller) Subscribe(_ *eventsapi.SubscribeRequest, s eventsapi.Events_SubscribeServer) error {
	for {
		select {
		case <-s.Context().Done():
			return nil
		case ended := <-r.tell:
			if !ended {
				return status.Error(codes.Unavailable, "restarting")
			}
			// A TaskDelete of the container "c", with process 7.
			if err := s.Send(&types.Envelope{Event: &anypb.Any{Value: []byte{0x0a, 1, 'c', 0x10, 7}}}); err != nil {
				return err
			}
		}
	}
}

func TestTheRuntimeIsListedWhenSomethingEndsAndSeldomElse(t *testing.T) {
	r, socket := &teller{tell: make(chan bool)}, t.TempDir()+"/cri.sock"
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(s, r)
	eventsapi.RegisterEventsServer(s, r)
	go func() { _ = s.Serve(listener) }()
	defer s.Stop()
	n := agentOn(t, &host{socket: socket}, t.TempDir())
	n.podTold(podOf("p", "-/-/-/-"))
	w, l := n.workers["p"], lister{a: n.Agent}
	// look lists; it says whether the pod's worker was woken, and whether the next listing is as late as may be.
	look := func() (woken, rests bool) {
		pause := l.look(t.Context())
		select {
		case <-w.wake:
			woken = true
		default:
		}
		return woken, pause == longestPause
	}
	news := func(of string) {
		t.Helper()
		select {
		case <-n.ends.news:
		case <-time.After(time.Minute):
			t.Fatalf("no news of %s", of)
		}
	}
	if _, rests := look(); rests {
		t.Fatal("it rests though it would hear of no end")
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	wg.Go(func() { n.ends.listen(ctx, n.runtime.Conn(), time.Hour) })
	news("the stream")
	if woken, rests := look(); woken || !rests {
		t.Fatalf("while nothing happens: woken %v, rests %v", woken, rests)
	}

	r.tell <- true
	news("the end")
	if woken, rests := look(); woken || rests {
		t.Fatalf("before CRI shows the end: woken %v, rests %v", woken, rests)
	}
	r.exited.Store(true)
	if woken, rests := look(); !woken || !rests {
		t.Fatalf("when CRI shows the end: woken %v, rests %v", woken, rests)
	}

	r.tell <- false
	news("the stream's end")
	if _, rests := look(); rests {
		t.Fatal("it rests though the stream broke")
	}
}

func TestARuntimeWithoutEventsIsNotAskedAgain(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e := newEnds()
	e.listen(ctx, dial(t, newHost(t)).Conn(), time.Millisecond)
	if hears, _ := e.listed(time.Now(), nil); hears || ctx.Err() != nil {
		t.Errorf("hears %v, after %v", hears, ctx.Err())
	}
}

// startingRuntime refuses listings after a delay, as containerd does on a busy host until it has recovered its state.
type startingRuntime struct{ teller }

func (*startingRuntime) ListPodSandbox(context.Context, *runtimeapi.ListPodSandboxRequest) (*runtimeapi.ListPodSandboxResponse, error) {
	<-time.After(100 * time.Millisecond)
	return nil, errors.New("server is not initialized yet")
}

func TestListing_FailureIsRetriedWithoutARest(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(s, &startingRuntime{})
	go func() { _ = s.Serve(listener) }()
	defer s.Stop()
	n := agentOn(t, &host{socket: socket}, t.TempDir())
	n.listed.Store(true)
	if got, want := (&lister{a: n.Agent}).look(t.Context()), n.cfg.SyncInterval; got != want {
		t.Errorf("got the next listing after %v, want %v", got, want)
	}
}
