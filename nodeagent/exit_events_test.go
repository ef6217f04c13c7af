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

// fakeExitEventRuntime is a fake containerd that sends exit events for its only container, "c" of pod p.
type fakeExitEventRuntime struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	eventsapi.UnimplementedEventsServer
	exited               atomic.Bool
	sendExitOrDisconnect chan bool // true sends an exit event; false breaks the stream
}

func (*fakeExitEventRuntime) ListPodSandbox(context.Context, *runtimeapi.ListPodSandboxRequest) (*runtimeapi.ListPodSandboxResponse, error) {
	return &runtimeapi.ListPodSandboxResponse{}, nil
}

func (r *fakeExitEventRuntime) ListContainers(context.Context, *runtimeapi.ListContainersRequest) (*runtimeapi.ListContainersResponse, error) {
	c := &runtimeapi.Container{Id: "c", State: runtimeapi.ContainerState_CONTAINER_RUNNING, Labels: map[string]string{ktypes.KubernetesPodUIDLabel: "p", ktypes.KubernetesPodNameLabel: "p"}}
	if r.exited.Load() {
		c.State = runtimeapi.ContainerState_CONTAINER_EXITED
	}
	return &runtimeapi.ListContainersResponse{Containers: []*runtimeapi.Container{c}}, nil
}

func (r *fakeExitEventRuntime) Subscribe(_ *eventsapi.SubscribeRequest, s eventsapi.Events_SubscribeServer) error {
	for {
		select {
		case <-s.Context().Done():
			return nil
		case ended := <-r.sendExitOrDisconnect:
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

func TestLister_ExitEventsReplacePolling(t *testing.T) {
	r, socket := &fakeExitEventRuntime{sendExitOrDisconnect: make(chan bool)}, t.TempDir()+"/cri.sock"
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
	n.watch.onPodAddedOrChanged(podOf("p", "-/-/-/-"))
	w, l := n.workers.get("p"), n.loop.lister
	// relist lists the runtime. It reports whether the worker was woken, and whether the next listing has the maximum
	// delay.
	relist := func() (woken, idle bool) {
		pause := l.look(t.Context())
		select {
		case <-w.wake:
			woken = true
		default:
		}
		return woken, pause == longestPause
	}
	expectNotification := func(of string) {
		t.Helper()
		select {
		case <-l.exits.Changed():
		case <-time.After(time.Minute):
			t.Fatalf("got no notification of %s", of)
		}
	}
	if _, idle := relist(); idle {
		t.Fatal("got the maximum delay without an event stream, want polling")
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	wg.Go(func() { l.exits.Run(ctx, n.runtime.Conn(), time.Hour) })
	expectNotification("the stream")
	if woken, idle := relist(); woken || !idle {
		t.Fatalf("no exit: got woken %v and idle %v, want false and true", woken, idle)
	}

	r.sendExitOrDisconnect <- true
	expectNotification("the exit")
	if woken, idle := relist(); woken || idle {
		t.Fatalf("before CRI shows the exit: got woken %v and idle %v, want both false", woken, idle)
	}
	r.exited.Store(true)
	if woken, idle := relist(); !woken || !idle {
		t.Fatalf("after CRI shows the exit: got woken %v and idle %v, want both true", woken, idle)
	}

	r.sendExitOrDisconnect <- false
	expectNotification("the broken stream")
	if _, idle := relist(); idle {
		t.Fatal("got the maximum delay after the stream broke, want polling")
	}
}

func TestExitEvents_NoRetryIfUnimplemented(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e := newExitWatcher()
	e.Run(ctx, dial(t, newHost(t)).Conn(), time.Millisecond)
	if connected, _ := e.Confirm(time.Now(), nil); connected || ctx.Err() != nil {
		t.Errorf("got connected %v and context error %v, want Run to return at once, disconnected", connected, ctx.Err())
	}
}

// startingRuntime refuses listings after a delay, as containerd does on a busy host until it has recovered its state.
type startingRuntime struct{ fakeExitEventRuntime }

func (*startingRuntime) ListPodSandbox(context.Context, *runtimeapi.ListPodSandboxRequest) (*runtimeapi.ListPodSandboxResponse, error) {
	<-time.After(100 * time.Millisecond)
	return nil, errors.New("server is not initialized yet")
}

func TestLister_FailureRetriedAtSyncInterval(t *testing.T) {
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
	n.watch.sources.initialPodListReceived.Store(true)
	if got, want := n.loop.lister.look(t.Context()), n.cfg.SyncInterval; got != want {
		t.Errorf("got the next listing after %v, want %v", got, want)
	}
}
