// Package exitevents subscribes to containerd's container exit events, so that the node agent does not have to poll CRI
// every second.
package exitevents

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

// eventFilter selects the exits of containers and sandboxes. The topic /tasks/exit fires earlier, but long before CRI
// shows the exit, and also for every exec probe.
const eventFilter = `namespace=="k8s.io",topic=="/tasks/delete"`

// Watcher receives exit events from containerd. An event is only a hint to list containers again. The source of truth
// is CRI, which shows the exit a moment later.
type Watcher struct {
	relistRequests chan struct{} // signals that containers should be listed

	mu                   sync.Mutex
	connected            bool
	unconfirmedExitTimes map[string]time.Time // event time by container ID, until a listing confirms the exit
}

// New returns a Watcher that is not connected yet.
func New() *Watcher {
	return &Watcher{relistRequests: make(chan struct{}, 1), unconfirmedExitTimes: map[string]time.Time{}}
}

// Changed receives a value when a container has exited, or the event stream has connected or disconnected.
func (w *Watcher) Changed() <-chan struct{} { return w.relistRequests }

// Run receives events until ctx is cancelled or the runtime turns out not to support them. After an error it waits for
// pause and subscribes again.
func (w *Watcher) Run(ctx context.Context, conn grpc.ClientConnInterface, pause time.Duration) {
	for {
		if err := w.subscribe(ctx, conn); status.Code(err) == codes.Unimplemented || !delay.Sleep(ctx, pause) {
			return
		}
	}
}

func (w *Watcher) subscribe(ctx context.Context, conn grpc.ClientConnInterface) error {
	stream, err := eventsapi.NewEventsClient(conn).Subscribe(ctx, &eventsapi.SubscribeRequest{Filters: []string{eventFilter}})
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

func (w *Watcher) updateAndNotify(f func()) {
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
func (w *Watcher) Confirm(began time.Time, live map[string]bool) (connected bool, latestUnconfirmed time.Time) {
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
