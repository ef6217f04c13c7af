package nodeagent

import (
	"context"
	"maps"
	"sync"
	"time"

	eventsapi "github.com/containerd/containerd/api/services/events/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// This file subscribes to containerd's container exit events, so that the node agent does not have to poll CRI
// every second.

// exitEventFilter selects the exits of containers and sandboxes. The topic /tasks/exit fires earlier, but long before CRI
// shows the exit, and also for every exec probe.
const exitEventFilter = `namespace=="k8s.io",topic=="/tasks/delete"`

// exitWatcher receives exit events from containerd. An event is only a hint to list containers again. The source of truth
// is CRI, which shows the exit a moment later.
type exitWatcher struct {
	relistRequests chan struct{} // signals that containers should be listed

	mu                   sync.Mutex
	connected            bool
	unconfirmedExitTimes map[string]time.Time // event time by container ID, until a listing confirms the exit
}

// newExitWatcher returns an exitWatcher that is not connected yet.
func newExitWatcher() *exitWatcher {
	return &exitWatcher{relistRequests: make(chan struct{}, 1), unconfirmedExitTimes: map[string]time.Time{}}
}

// Changed receives a value when a container has exited, or the event stream has connected or disconnected.
func (w *exitWatcher) Changed() <-chan struct{} { return w.relistRequests }

// Run receives events until ctx is cancelled or the runtime turns out not to support them. After an error it waits for
// pause and subscribes again.
func (w *exitWatcher) Run(ctx context.Context, conn grpc.ClientConnInterface, pause time.Duration) {
	for {
		if err := w.subscribe(ctx, conn); status.Code(err) == codes.Unimplemented || !delay.Sleep(ctx, pause) {
			return
		}
	}
}

func (w *exitWatcher) subscribe(ctx context.Context, conn grpc.ClientConnInterface) error {
	stream, err := eventsapi.NewEventsClient(conn).Subscribe(ctx, &eventsapi.SubscribeRequest{Filters: []string{exitEventFilter}})
	if err != nil {
		return err
	}
	w.updateAndNotify(func() { w.connected = true })
	defer w.updateAndNotify(func() { w.connected = false })
	for {
		got, err := stream.Recv()
		if err != nil {
			return err
		}
		var id wrapperspb.StringValue                       // The first field of a TaskDelete is the container ID.
		_ = proto.Unmarshal(got.GetEvent().GetValue(), &id) // An event without an ID still triggers one listing.
		w.updateAndNotify(func() { w.unconfirmedExitTimes[id.Value] = time.Now() })
	}
}

func (w *exitWatcher) updateAndNotify(f func()) {
	w.mu.Lock()
	f()
	w.mu.Unlock()
	select {
	case w.relistRequests <- struct{}{}:
	default:
	}
}

// Confirm matches the received events against a CRI listing that started at began. live has the IDs that were running
// in that listing. Confirm returns whether the event stream is connected, and the time of the latest exit that CRI does
// not show yet, or the zero time.
func (w *exitWatcher) Confirm(began time.Time, live map[string]bool) (connected bool, latestUnconfirmed time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.unconfirmedExitTimes, func(id string, at time.Time) bool { return at.Before(began) && !live[id] })
	for _, at := range w.unconfirmedExitTimes {
		if at.After(latestUnconfirmed) {
			latestUnconfirmed = at
		}
	}
	return w.connected, latestUnconfirmed
}
