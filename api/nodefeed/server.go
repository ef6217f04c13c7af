package nodefeed

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// The first change is sent at once. The pause before the next batch grows with the number of streams, because each batch
// costs one write per stream.
const (
	batchPausePerStream = 500 * time.Microsecond
	minBatchPause       = 20 * time.Millisecond
	maxBatchPause       = time.Second
)

// Server serves the feed on one peer.
type Server struct {
	store      Store
	nodeName   func(*http.Request) (string, error)
	publisher  *publisher
	barrier    *barrier
	stopped    chan struct{}
	subscribed chan struct{} // signals that a new stream waits for the settings
	ready      atomic.Bool

	extensions    []serverExtension
	acceptedKinds []byte
	api           API // nil without Connect

	heartbeats                 aligned.Scheduler
	leaseBatches, eventBatches writeBatcher

	mu      sync.Mutex
	streams map[string]*Session // by node
}

// NewServer returns a Server. nodeName returns the name of the requesting node, or an error if the client is not a node.
// The caller must add EventHandler to an informer of all Nodes, and call Run and PublishSettings.
func NewServer(store Store, nodeName func(*http.Request) (string, error)) *Server {
	p := newPublisher(store.Revision)
	return &Server{store: store, nodeName: nodeName, publisher: p, barrier: &barrier{store: store, publisher: p},
		stopped: make(chan struct{}), subscribed: make(chan struct{}, 1), streams: map[string]*Session{}}
}

// EventHandler returns the receiver of Node events. It neither changes nor retains the objects.
func (s *Server) EventHandler() cache.ResourceEventHandler { return s.publisher }

// Run publishes batches until ctx is cancelled, and then ends the streams that cannot carry watches. The API server ends
// the others gradually, and they serve writes until then.
func (s *Server) Run(ctx context.Context) {
	defer s.SetReady(false)
	defer close(s.stopped)
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.publisher.changed:
		}
		s.publisher.publish()
		select {
		case <-ctx.Done():
			return
		case <-time.After(s.batchPause()):
		}
	}
}

func (s *Server) batchPause() time.Duration {
	return min(max(time.Duration(s.sessionCount())*batchPausePerStream, minBatchPause), maxBatchPause)
}

func (s *Server) sessionCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.streams)
}

// register ends the node's previous stream. Streams bypass priority and fairness, so each node may have only one.
func (s *Server) register(ctx context.Context, node string, stream *Session) (_ context.Context, unregister func()) {
	ctx, stream.cancel = context.WithCancel(ctx)
	stream.ctx = ctx
	s.mu.Lock()
	defer s.mu.Unlock()
	if previous := s.streams[node]; previous != nil {
		previous.cancel()
	}
	s.streams[node] = stream
	signal(s.subscribed)
	return ctx, func() {
		stream.cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.streams[node] == stream {
			delete(s.streams, node)
		}
	}
}

// ServeHTTP streams to one node until it disconnects or the peer stops.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "only GET is allowed", http.StatusMethodNotAllowed)
		return
	}
	node, err := s.nodeName(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	position, err := parsePosition(r.Header.Get(positionHeader))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	digest, _ := strconv.ParseUint(r.Header.Get(settingsHeader), 10, 64) // An invalid digest matches no settings.
	stream := &Session{Node: node, request: r, accessChecked: time.Now(),
		woken: make(chan struct{}, 1), changed: make(chan struct{}, 1), sentDigest: digest}
	ctx, unregister := s.register(r.Context(), node, stream)
	defer unregister()
	if err := s.barrier.wait(position.revision); err != nil {
		http.Error(w, "this peer's Nodes may be out of date: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", contentType)
	select {
	case <-ctx.Done():
	case <-s.stopped:
	case <-s.publisher.published():
		if r.ProtoMajor == 2 && r.ContentLength < 0 {
			defer s.startHandlers(stream, r.Body)()
		}
		s.stream(ctx, w, stream, position)
	}
}

func (s *Server) stream(ctx context.Context, w http.ResponseWriter, stream *Session, from *Position) {
	if s.sendReadinessAndSettings(w, stream) != nil {
		return
	}
	schedule := s.heartbeats.Join(heartbeatInterval)
	heartbeat := time.NewTimer(schedule.UntilNext())
	defer heartbeat.Stop()
	stopped := s.stopped
	if watchmux.From(ctx) != nil {
		stopped = nil
	}
	sent := s.publisher.current.Load()
	err := s.sendBuckets(w, sent, from)
	for err == nil && http.NewResponseController(w).Flush() == nil {
		select {
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), errMaxAge) {
				_, _ = w.Write(appendFrame(nil, frameMaxAge, 0, 0, nil)) // Without it, the node reconnects after a delay.
			}
			return
		case <-stopped:
			return
		case <-stream.changed:
			err = s.sendReadinessAndSettings(w, stream)
		case <-stream.woken:
			err = stream.writePending(w)
		case <-heartbeat.C:
			heartbeat.Reset(schedule.UntilNext())
			s.checkAccessIfDue(stream)
			_, err = w.Write(appendFrame(nil, frameHeartbeat, 0, 0, nil))
		case <-sent.superseded:
			current := s.publisher.current.Load()
			if current.sequence == sent.sequence+1 {
				_, err = w.Write(current.batch)
			} else { // The node reads slowly and has missed a batch.
				err = s.sendBuckets(w, current, sent.position())
			}
			sent = current
		}
	}
}

// sendReadinessAndSettings writes the peer's readiness, and the settings if the node lacks them.
func (s *Server) sendReadinessAndSettings(w io.Writer, stream *Session) error {
	var ready uint64
	if s.ready.Load() {
		ready = 1
	}
	var accepted []byte
	if len(stream.handlers) > 0 {
		accepted = s.acceptedKinds
	}
	if _, err := w.Write(appendFrame(nil, frameReadiness, 0, ready, accepted)); err != nil {
		return err
	}
	settings := stream.settings.Load()
	if settings == nil || settings.digest == stream.sentDigest {
		return nil
	}
	stream.sentDigest = settings.digest
	_, err := w.Write(settings.frame)
	return err
}

// sendBuckets writes the buckets that a node lacks. It combines them, because the HTTP/2 server makes a system call for
// every 4 KiB otherwise.
func (s *Server) sendBuckets(w http.ResponseWriter, current *snapshot, from *Position) error {
	frames := current.framesSince(from, s.store.Revision())
	buffered := bufio.NewWriterSize(w, min(len(frames), 64)<<10)
	for _, frame := range frames {
		_, _ = buffered.Write(frame) // Flush returns the error.
	}
	return buffered.Flush()
}
