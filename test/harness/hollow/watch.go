package hollow

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/internal/kube/relist"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// streamState keeps Stats.BrokenStreams up to date for one long-running request.
type streamState struct {
	stats *Stats

	mu              sync.Mutex
	broken, stopped bool
	failures        int
	onFirstOpen     func()
}

// newStreamState adds the stream to opening until it has opened for the first time, or ctx has ended.
func newStreamState(ctx context.Context, stats *Stats, opening *sync.WaitGroup) *streamState {
	opening.Add(1)
	stats.BrokenStreams.Add(1)
	s := &streamState{stats: stats, broken: true, onFirstOpen: sync.OnceFunc(opening.Done)}
	context.AfterFunc(ctx, func() {
		s.mu.Lock()
		s.stopped = true
		s.mu.Unlock()
		s.opened()
	})
	return s
}

func (s *streamState) opened() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken {
		s.stats.BrokenStreams.Add(-1)
	}
	s.broken, s.failures = false, 0
	s.onFirstOpen()
}

// interrupted counts the stream as broken until it has opened again.
func (s *streamState) interrupted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped && !s.broken {
		s.broken = true
		s.stats.BrokenStreams.Add(1)
	}
}

// failed calls retry after a backoff.
func (s *streamState) failed(ctx context.Context, path string, err error, retry func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped || ctx.Err() != nil {
		return
	}
	if !s.broken {
		s.stats.BrokenStreams.Add(1)
	}
	s.broken = true
	s.failures++
	s.stats.recordError(fmt.Errorf("stream %s: %w", path, cmp.Or(err, errors.New("the server ended it"))))
	after(ctx, backoff(s.failures), retry)
}

// minWatchSeconds is the shortest timeout of a reflector's watch. The longest is twice as long.
const minWatchSeconds = 300

// watcher behaves like client-go's reflector, but keeps and decodes no objects.
type watcher struct {
	client      *client
	state       *streamState
	path        string // ends with ? or &
	version     []byte // the resource version to resume from; empty until the initial events have ended
	json        bool   // The events are JSON, and onObject is not called.
	nextTimeout int    // in seconds; zero selects a random timeout

	demux          *watchmux.Demux // nil if the watch stays in its request
	listsChanges   bool            // A list omits the objects up to expiredVersion.
	expiredVersion string

	// The following functions are optional.
	onList   func() // called before the initial events
	onListed func() // called after them
	onObject func(object []byte, deleted bool)
}

func (w *watcher) open(ctx context.Context) {
	from := "resourceVersion=" + string(w.version)
	if len(w.version) == 0 {
		from = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
		if w.onList != nil {
			w.onList()
		}
	}
	var splitter eventSplitter
	timeout := cmp.Or(w.nextTimeout, minWatchSeconds+rand.N(minWatchSeconds))
	w.nextTimeout = 0
	r := get(fmt.Sprintf("%swatch=true&allowWatchBookmarks=true&timeoutSeconds=%d&%s", w.path, timeout, from))
	r.header = http.Header{}
	if w.listsChanges && len(w.version) == 0 && w.expiredVersion != "" {
		r.header.Set(relist.Header, w.expiredVersion)
	}
	split, handle := splitter.write, w.handleProtobuf
	if w.json {
		r.accept, split, handle = runtime.ContentTypeJSON, splitter.writeLines, w.handleJSON
	}
	var failure error
	began := time.Now()
	onEvent := func(event []byte) {
		if err := handle(event); err != nil {
			failure = err
		}
	}
	w.send(ctx, r, receiver{
		onHeader: func() {
			if len(w.version) > 0 {
				w.state.opened()
			}
		},
		onData: func(b []byte) { split(b, onEvent) },
		onEnd: func(err error) {
			if err == nil && failure == nil && len(w.version) > 0 && time.Since(began) > time.Second { // The watch timed out.
				after(ctx, 0, func() { w.open(ctx) })
				return
			}
			if len(w.version) > 0 && (failure != nil || hasStatus(err, http.StatusGone)) {
				w.expiredVersion, w.version = string(w.version), nil
				// Like upstream, a restarted peer refuses earlier versions of a custom resource whose CRD is new.
				if !w.json {
					w.client.stats.Relists.Add(1)
				}
			}
			w.state.failed(ctx, w.path, cmp.Or(failure, err), func() { w.open(ctx) })
		},
	})
}

// send lets the response continue on the node's session, as the transport of package watchmux does.
func (w *watcher) send(ctx context.Context, r request, to receiver) {
	if w.demux == nil {
		w.client.send(ctx, r, to)
		return
	}
	rest, session := w.demux.NewWatch(), "" // A Behavior has fewer watches than a session has slots.
	r.header.Set(watchmux.WatchHeader, rest.ID())
	w.client.stats.MovingWatches.Add(1)
	w.client.send(ctx, r, receiver{
		onHeader: to.onHeader, onData: to.onData,
		onTrailer: func(name, value string) {
			if strings.EqualFold(name, watchmux.SessionTrailer) {
				session = value
			}
		},
		onEnd: func(err error) {
			w.client.stats.MovingWatches.Add(-1)
			if err != nil || session == "" {
				rest.Close()
				to.onEnd(err)
				return
			}
			rest.MovedTo(session)
			rest.Notify(func(events []byte) {
				if ctx.Err() == nil {
					to.onData(events)
				}
			}, func() {
				w.state.interrupted()
				to.onEnd(nil)
			})
		},
	})
}

func (w *watcher) handleProtobuf(event []byte) error {
	kind, object := string(field(event, eventType)), unwrap(field(event, eventObject, extensionRaw))
	if kind == "ERROR" {
		return fmt.Errorf("the watch failed: %q", object)
	}
	w.advance(kind, field(object, objectMeta, metaResourceVersion))
	if kind != "BOOKMARK" && w.onObject != nil {
		w.onObject(object, kind == "DELETED")
	}
	return nil
}

func (w *watcher) handleJSON(line []byte) error {
	var event struct {
		Type   string
		Object struct {
			Metadata struct{ ResourceVersion string }
		}
	}
	if err := json.Unmarshal(line, &event); err != nil || event.Type == "ERROR" {
		return fmt.Errorf("the watch failed: %q", line)
	}
	w.advance(event.Type, []byte(event.Object.Metadata.ResourceVersion))
	return nil
}

// advance records the resource version of an event.
func (w *watcher) advance(kind string, version []byte) {
	bookmark := kind == "BOOKMARK"
	if bookmark && len(w.version) == 0 && w.onListed != nil {
		w.onListed()
	}
	if bookmark || len(w.version) > 0 { // Initial events are not ordered by resource version.
		w.version = append(w.version[:0], version...)
	}
	if bookmark {
		w.state.opened()
	}
}
