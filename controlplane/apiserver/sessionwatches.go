package apiserver

import (
	"context"
	"net/http"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

const (
	// moveDelay is the time before the first attempt to move a watch to a session. It exceeds one second, because an informer lists
	// again if its watch ends sooner without an event.
	moveDelay    = 1500 * time.Millisecond
	maxMoveDelay = 30 * time.Second
	// sessionRefreshInterval is the time between the bookmarks of a session's watches.
	sessionRefreshInterval = time.Minute
	// accessCheckInterval equals the shortest timeout of an informer's watch, after which it would be authorized again.
	accessCheckInterval = 5 * time.Minute
	accessCheckTimeout  = 10 * time.Second
)

// watchSessions holds the node sessions to which watches can move. See internal/kube/watchmux.
type watchSessions struct {
	config  *genericapiserver.Config
	running context.Context // ends when the server begins to stop

	mu     sync.Mutex
	byUser map[string]*watchSession // the feed allows each node one session
}

// requestOrigin keeps a watch from moving to another user's session, or to one on a connection that the node has left.
type requestOrigin struct{ user, remoteAddr string }

type watchSession struct {
	origin   requestOrigin
	end      context.CancelFunc
	mux      *watchmux.Mux
	shutdown <-chan struct{} // closed when watches must end; nil until a watch has moved; guarded by watchSessions.mu
}

// serve wraps the handler of a session that was authorized, and ends the session when the server stops.
func (s *watchSessions) serve(origin requestOrigin, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, end := context.WithCancel(r.Context())
		defer end()
		ctx, mux := watchmux.WithMux(ctx)
		defer mux.Close()
		session := &watchSession{origin: origin, end: end, mux: mux}
		s.mu.Lock()
		s.byUser[origin.user] = session
		s.mu.Unlock()
		defer s.remove(session)
		refreshUntilDone(ctx.Done(), mux)
		defer context.AfterFunc(s.running, func() {
			s.awaitWatchShutdown(ctx, session)
			end()
		})()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (s *watchSessions) remove(session *watchSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser[session.origin.user] == session {
		delete(s.byUser, session.origin.user)
	}
}

// endAfterGoAway ends the session of a connection that takes no new requests. The node reopens it on the connection that
// its other requests use, which may lead to another peer. Otherwise the session could stay with a peer that has no quorum.
func (s *watchSessions) endAfterGoAway(origin requestOrigin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if session := s.byUser[origin.user]; session != nil && session.origin == origin {
		session.end()
	}
}

func refreshUntilDone(done <-chan struct{}, mux *watchmux.Mux) {
	time.AfterFunc(sessionRefreshInterval, func() {
		select {
		case <-done:
		default:
			mux.Refresh()
			refreshUntilDone(done, mux)
		}
	})
}

// awaitWatchShutdown lets a session take part in the gradual end of watches. If all sessions ended when the server begins
// to stop, the nodes would reopen their watches on this server at once.
func (s *watchSessions) awaitWatchShutdown(ctx context.Context, session *watchSession) {
	s.mu.Lock()
	shutdown := session.shutdown
	s.mu.Unlock()
	if shutdown == nil || s.config.WatchRequestWaitGroup.Add(1) != nil {
		return
	}
	select {
	case <-ctx.Done():
	case <-shutdown:
	}
	s.config.WatchRequestWaitGroup.Done() // It waits for this session's turn.
}

// move reports whether the watch has moved to the session of its connection. Its handler must then return.
func (s *watchSessions) move(watch *movableWatch, response http.Header, shutdown <-chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.byUser[watch.origin.user]
	if session == nil || session.origin != watch.origin {
		return false
	}
	id, moved := session.mux.Add(watch.id, watch)
	if moved {
		session.shutdown = shutdown
		response.Set(http.TrailerPrefix+watchmux.SessionTrailer, id)
	}
	return moved
}

// movableWatch is a watch that can outlast its request. Since it has no timeout, it is authorized again
// periodically. The session repeats the authentication.
type movableWatch struct {
	watchmux.Source
	id         uint64
	authorizer authorizer.Authorizer
	origin     requestOrigin
	attributes authorizer.Attributes
	info       *request.RequestInfo // nil once the watch has moved
	checked    time.Time
	forget     func() // undoes the registration with priority and fairness
	uncount    func() // nil until the watch has moved
	stopOnce   sync.Once
}

func (w *movableWatch) MoveTo(out *watchmux.Writer) bool {
	if !w.Source.MoveTo(out) {
		return false
	}
	w.uncount, w.info = countMovedWatch(w.info), nil
	return true
}

func (w *movableWatch) Stop() {
	w.Source.Stop()
	w.stopOnce.Do(func() {
		w.forget()
		if w.uncount != nil {
			w.uncount()
		}
	})
}

func (w *movableWatch) Refresh() {
	if time.Since(w.checked) >= accessCheckInterval {
		if !w.isAllowed() {
			w.Stop() // The node learns the reason when it reopens the watch.
			return
		}
		w.checked = time.Now()
	}
	w.Source.Refresh()
}

func (w *movableWatch) isAllowed() bool {
	ctx, cancel := context.WithTimeout(context.Background(), accessCheckTimeout)
	defer cancel()
	decision, _, _ := w.authorizer.Authorize(ctx, w.attributes) // As upstream, an error does not override an approval.
	return decision == authorizer.DecisionAllow
}
