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
)

// endsFilter selects the ends of containers and sandboxes. /tasks/exit would come sooner, but long before CRI shows it, and
// also for each probe that runs a command.
const endsFilter = `namespace=="k8s.io",topic=="/tasks/delete"`

// ends hears from containerd which processes have ended, so that nobody has to ask each second. That only says when to
// list: what counts is what CRI shows, a moment later.
type ends struct {
	news chan struct{} // there is a reason to list

	mu     sync.Mutex
	hears  bool
	unseen map[string]time.Time // when it was heard of, by ID, until a listing has it as ended
}

func newEnds() *ends { return &ends{news: make(chan struct{}, 1), unseen: map[string]time.Time{}} }

// listen hears until ctx ends, or the runtime says that it has no such events. It tries again after a pause.
func (e *ends) listen(ctx context.Context, conn grpc.ClientConnInterface, pause time.Duration) {
	for {
		if err := e.follow(ctx, conn); status.Code(err) == codes.Unimplemented || !sleep(ctx, pause) {
			return
		}
	}
}

func (e *ends) follow(ctx context.Context, conn grpc.ClientConnInterface) error {
	stream, err := eventsapi.NewEventsClient(conn).Subscribe(ctx, &eventsapi.SubscribeRequest{Filters: []string{endsFilter}})
	if err != nil {
		return err
	}
	e.change(func() { e.hears = true })
	defer e.change(func() { e.hears = false })
	for {
		got, err := stream.Recv()
		if err != nil {
			return err
		}
		var id wrapperspb.StringValue                       // the first field of a TaskDelete is the container's ID
		_ = proto.Unmarshal(got.GetEvent().GetValue(), &id) // without it there is one listing all the same
		e.change(func() { e.unseen[id.Value] = time.Now() })
	}
}

func (e *ends) change(f func()) {
	e.mu.Lock()
	f()
	e.mu.Unlock()
	select {
	case e.news <- struct{}{}:
	default:
	}
}

// listed takes a listing that began at a time, by the IDs that have a process in it. It returns whether the next end will
// be heard of, and when the last one was that CRI does not show yet; zero: there is none.
func (e *ends) listed(began time.Time, live map[string]bool) (hears bool, awaited time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.unseen, func(id string, at time.Time) bool { return at.Before(began) && !live[id] })
	for _, at := range e.unseen {
		if at.After(awaited) {
			awaited = at
		}
	}
	return e.hears, awaited
}
