package apiserver

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/endpoints/metrics"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// nodeStreamPaths are the routes, other than watches, to which every node keeps a request open. Their handlers need only
// the user from the request's context.
var nodeStreamPaths = []string{PathPolicies, PathUpkeep, peerapi.NodeFeedRoute.Path}

// requestDetacher lets the long-running requests of nodes leave the handler chain after they have passed all of its
// filters. The chain runs in a temporary goroutine, so its stack and its copies of the request are freed. See
// docs/decisions/0040-detach-node-watches.md.
type requestDetacher struct {
	config   *genericapiserver.Config
	handlers map[string]http.Handler
	sessions *watchSessions
}

// detachment holds what a request needs from the handler chain. It stays empty unless the request was authorized.
type detachment struct {
	user     user.Info
	origin   requestOrigin
	stream   http.Handler
	watch    *objects.WatchHandoff
	info     *request.RequestInfo
	shutdown <-chan struct{}
}

type detachmentKey struct{}

// detachNodeRequests must be called after all other filters have been added to c.
func detachNodeRequests(c *genericapiserver.Config, handlers map[string]http.Handler) *watchSessions {
	sessions := &watchSessions{byUser: map[string]*watchSession{}}
	build := c.BuildHandlerChainFunc
	c.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler {
		sessions.config = c
		d := &requestDetacher{config: c, handlers: handlers, sessions: sessions}
		return d.beforeChain(build(d.afterChain(api), c))
	}
	return sessions
}

// mayDetach spares other requests the extra goroutine. The certificate is not verified yet, so this grants nothing.
func mayDetach(r *http.Request) bool {
	return r.Method == http.MethodGet && r.ProtoMajor == 2 && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 &&
		slices.Contains(r.TLS.PeerCertificates[0].Subject.Organization, user.NodesGroup) &&
		(strings.Contains(r.URL.RawQuery, "watch=true") || slices.Contains(nodeStreamPaths, r.URL.Path))
}

func (d *requestDetacher) beforeChain(chain http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !mayDetach(r) {
			chain.ServeHTTP(w, r)
			return
		}
		var result detachment
		var resumed *detachedWatch
		runOnTemporaryStack(func() {
			chain.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), detachmentKey{}, &result)))
			if result.watch != nil && result.watch.Ready() {
				resumed = d.resumeWatch(w, r, &result)
			}
		})
		switch {
		case resumed != nil:
			metrics.RecordLongRunning(r, result.info, metrics.APIServerComponent, resumed.wait)
		case result.stream != nil:
			result.stream.ServeHTTP(w, r.WithContext(request.WithUser(r.Context(), result.user)))
		}
		if w.Header().Get("Connection") == "close" { // In HTTP/2, net/http has sent a GOAWAY frame for it.
			d.sessions.endAfterGoAway(result.origin)
		}
	})
}

// runOnTemporaryStack calls f in a new goroutine, waits for it, and passes on its panic.
func runOnTemporaryStack(f func()) {
	panicked := make(chan any, 1)
	go func() {
		defer func() { panicked <- recover() }()
		f()
	}()
	if p := <-panicked; p != nil {
		panic(p)
	}
}

func (d *requestDetacher) afterChain(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		result, ok := ctx.Value(detachmentKey{}).(*detachment)
		if !ok || needsChainUntilEnd(ctx, d.config) {
			api.ServeHTTP(w, r)
			return
		}
		result.user, _ = request.UserFrom(ctx)
		result.info, _ = request.RequestInfoFrom(ctx)
		result.origin = requestOrigin{user: result.user.GetName(), remoteAddr: r.RemoteAddr}
		if h := d.handlers[r.URL.Path]; h != nil && slices.Contains(nodeStreamPaths, r.URL.Path) {
			result.stream = h
			if r.URL.Path == peerapi.NodeFeedRoute.Path {
				result.stream = d.sessions.serve(result.origin, h)
			}
			return
		}
		if signal := request.ServerShutdownSignalFrom(ctx); signal != nil && result.info.Verb == "watch" {
			result.shutdown = signal.ShuttingDown()
			r, result.watch = objects.WithWatchHandoff(r, result.info)
		}
		api.ServeHTTP(w, r)
	})
}

// needsChainUntilEnd reports whether a filter may still act on the request: the audit log records its end.
func needsChainUntilEnd(ctx context.Context, c *genericapiserver.Config) bool {
	_, ok := request.UserFrom(ctx)
	return !ok || c.AuditBackend != nil && audit.AuditContextFrom(ctx).Enabled()
}

// detachedWatch is a watch that has left the handler chain.
type detachedWatch struct {
	ended      <-chan watch.Event
	shutdown   <-chan struct{}
	stop       func()
	unregister func()

	// These fields are set if the watch can move to a session.
	move      func() bool
	deadline  time.Time
	cancelled <-chan struct{}
}

// resumeWatch repeats the registrations that the chain has undone: for the gradual end of watches at shutdown, and for the
// cost of writes in priority and fairness. It returns nil if the server is shutting down.
func (d *requestDetacher) resumeWatch(w http.ResponseWriter, r *http.Request, from *detachment) *detachedWatch {
	if d.config.WatchRequestWaitGroup.Add(1) != nil {
		return nil
	}
	forget := func() {}
	if d.config.FlowControl != nil {
		forget = d.config.FlowControl.RegisterWatch(r.WithContext(request.WithRequestInfo(r.Context(), from.info)))
	}
	detached := &detachedWatch{shutdown: from.shutdown}
	id, err := strconv.ParseUint(r.Header.Get(watchmux.WatchHeader), 10, 64)
	if err != nil {
		detached.ended, detached.stop = from.watch.Resume(r.Context(), w)
		detached.unregister = func() {
			forget()
			d.config.WatchRequestWaitGroup.Done()
		}
		return detached
	}
	attributes, _ := filters.GetAuthorizerAttributes(request.WithRequestInfo(request.WithUser(r.Context(), from.user), from.info)) // It fails only without the info.
	movable := &movableWatch{id: id, authorizer: d.config.Authorization.Authorizer, origin: from.origin,
		attributes: attributes, info: from.info, checked: time.Now(), forget: forget}
	movable.Source, detached.ended, detached.deadline = from.watch.ResumeMovable(w)
	detached.stop, detached.unregister, detached.cancelled = movable.Stop, d.config.WatchRequestWaitGroup.Done, r.Context().Done()
	detached.move = func() bool { return d.sessions.move(movable, w.Header(), from.shutdown) }
	return detached
}

// wait returns when the watch no longer uses its response.
func (w *detachedWatch) wait() {
	defer w.unregister()
	for delay := moveDelay; ; delay = min(2*delay, maxMoveDelay) {
		var attempt <-chan time.Time
		if w.move != nil {
			attempt = time.After(delay)
		}
		select {
		case <-attempt:
			if w.move() {
				return
			}
			if time.Now().Before(w.deadline) {
				continue
			}
		case <-w.ended:
		case <-w.cancelled:
		case <-w.shutdown:
		}
		w.stop()
		<-w.ended
		return
	}
}
