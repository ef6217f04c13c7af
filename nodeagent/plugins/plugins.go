// Package plugins implements kubelet plugin registration for CSI drivers, device plugins and DRA drivers. A plugin
// creates a socket in the registry directory and identifies itself on it through the Kubernetes plugin registration
// API.
package plugins

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
)

// Plugin describes one plugin registration.
type Plugin struct {
	Type     string // a plugin type from k8s.io/kubelet/pkg/apis/pluginregistration/v1
	Name     string
	Endpoint string // the socket of the plugin's own service
	Versions []string
	// Socket is the path of the registration socket. It is empty for a built-in plugin.
	Socket string
}

func (p Plugin) String() string { return p.Type + " " + p.Name + " at " + p.Endpoint }

// Handler handles the plugins of one type. Calls are concurrent for different sockets and sequential for each socket.
type Handler interface {
	// Register adds a plugin, replacing any earlier registration from the same socket, such as one from before the
	// plugin restarted. An error is reported to the plugin, and the registration is retried.
	Register(context.Context, Plugin) error
	// Unregister removes a plugin whose socket was deleted.
	Unregister(context.Context, Plugin)
}

const (
	rescanInterval = 10 * time.Second // in case an inotify event was missed
	initialBackoff = 500 * time.Millisecond
	maxBackoff     = 2 * time.Minute
)

// Registry watches a directory tree for registration sockets.
type Registry struct {
	dir                  string
	handlersByPluginType map[string]Handler
	log                  *slog.Logger

	mu             sync.Mutex
	builtinPlugins []Plugin

	// Only Run's goroutine accesses these fields.
	workersBySocketPath  map[string]*socketWorker
	unregisterDoneByPath map[string]chan struct{} // deleted sockets; each channel is closed once the plugin is unregistered
}

// New returns a Registry that watches dir, which need not exist yet. handlers is keyed by plugin type.
func New(dir string, handlers map[string]Handler, log *slog.Logger) *Registry {
	r := &Registry{dir: dir, handlersByPluginType: map[string]Handler{}, log: log, workersBySocketPath: map[string]*socketWorker{}, unregisterDoneByPath: map[string]chan struct{}{}}
	maps.Copy(r.handlersByPluginType, handlers)
	return r
}

// Handle sets the handler for a plugin type. Call it before Run.
func (r *Registry) Handle(kind string, h Handler) { r.handlersByPluginType[kind] = h }

// AddBuiltin adds a plugin that runs inside this process and serves its endpoint until the process exits. Call it
// before Run.
func (r *Registry) AddBuiltin(p Plugin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.builtinPlugins = append(r.builtinPlugins, p)
}

// Run registers and unregisters plugins until ctx is cancelled. It does not unregister them on exit, because the next
// process finds them again.
func (r *Registry) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	r.mu.Lock()
	for _, p := range r.builtinPlugins {
		wg.Go(func() { r.registerBuiltin(ctx, p) })
	}
	r.mu.Unlock()

	w, err := fsnotify.NewWatcher()
	if err != nil { // inotify instances are a limited, shared resource
		r.log.Warn("cannot watch the plugin directory; falling back to polling, which detects plugins later", "dir", r.dir, "err", err)
		w = &fsnotify.Watcher{}
	} else {
		defer w.Close()
	}
	tick := aligned.Tick(ctx, rescanInterval)
	for {
		r.scanSocketDir(ctx, &wg, w)
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case <-w.Events:
		case err := <-w.Errors: // usually a queue overflow
			r.log.Debug("plugin directory watch failed; rescanning", "dir", r.dir, "err", err)
		}
	}
}

// scanSocketDir starts a worker for each new socket in the directory, and notifies the workers of recreated and deleted sockets.
func (r *Registry) scanSocketDir(ctx context.Context, wg *sync.WaitGroup, w *fsnotify.Watcher) {
	found, dirs := map[string]socketID{}, []string{}
	if err := os.MkdirAll(r.dir, 0o750); err != nil {
		r.log.Warn("plugins cannot register", "err", err)
		return
	}
	err := filepath.WalkDir(r.dir, func(path string, d os.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil // deleted concurrently
		case path != r.dir && strings.HasPrefix(d.Name(), "."):
			if d.IsDir() {
				return filepath.SkipDir
			}
			return nil
		case d.IsDir():
			dirs = append(dirs, path)
			return nil
		}
		if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeSocket != 0 {
			found[path] = socketIDOf(info)
		}
		return nil
	})
	if err != nil {
		r.log.Warn("cannot scan the plugin directory", "dir", r.dir, "err", err)
		return
	}
	addedWatch := false
	if w.Events != nil {
		watched := w.WatchList()
		for _, d := range dirs {
			addedWatch = !slices.Contains(watched, d) && w.Add(d) == nil || addedWatch
		}
	}
	for path, done := range r.unregisterDoneByPath {
		select {
		case <-done:
			delete(r.unregisterDoneByPath, path)
		default:
		}
	}
	for path, s := range r.workersBySocketPath {
		if _, ok := found[path]; !ok {
			close(s.socketCreated)
			delete(r.workersBySocketPath, path)
			r.unregisterDoneByPath[path] = s.done
		}
	}
	for path, id := range found {
		s := r.workersBySocketPath[path]
		if s == nil {
			s = &socketWorker{registry: r, path: path, socketCreated: make(chan struct{}, 1), done: make(chan struct{})}
			r.workersBySocketPath[path] = s
			previous := r.unregisterDoneByPath[path]
			wg.Go(func() {
				defer close(s.done)
				if previous != nil {
					<-previous // otherwise the previous worker could unregister the new plugin
				}
				s.run(ctx)
			})
		}
		if s.id != id {
			s.id = id
			select {
			case s.socketCreated <- struct{}{}:
			default: // a notification is already pending
			}
		}
	}
	if addedWatch {
		r.scanSocketDir(ctx, wg, w) // find sockets that were created before the new watches
	}
}

// socketID distinguishes a socket from one that was recreated at the same path.
type socketID struct {
	inode   uint64
	modTime time.Time
}

func (r *Registry) registerBuiltin(ctx context.Context, p Plugin) {
	h := r.handlersByPluginType[p.Type]
	for pause := initialBackoff; ; pause = min(2*pause, maxBackoff) {
		err := h.Register(ctx, p)
		if err == nil || ctx.Err() != nil {
			return
		}
		r.log.Warn("cannot register a built-in plugin; will retry", "plugin", p.String(), "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
