// Package plugins takes in programs that add to what this node can do for pods: CSI
// drivers, device plugins, drivers of resource claims. Such a program puts a socket
// below a directory and answers there who it is, by Kubernetes' plugin registration API.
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
)

// Plugin is one registration of a program.
type Plugin struct {
	Type     string // one of k8s.io/kubelet/pkg/apis/pluginregistration/v1's
	Name     string
	Endpoint string // the socket on which it serves
	Versions []string
	// Socket is where it said so; empty for a part of this process.
	Socket string
}

func (p Plugin) String() string { return p.Type + " " + p.Name + " at " + p.Endpoint }

// Handler takes plugins of one type. Its methods are called for different sockets at the
// same time, and for one socket one after the other.
type Handler interface {
	// Register takes a plugin in. One that registers again from its socket, as after a
	// restart, takes the place of what was registered from there. An error is told to
	// the plugin, and it is tried again later.
	Register(context.Context, Plugin) error
	// Unregister forgets one whose socket has gone.
	Unregister(context.Context, Plugin)
}

const (
	lookEvery  = 10 * time.Second // in case that the kernel did not tell of a change
	firstPause = 500 * time.Millisecond
	mostPause  = 2 * time.Minute
)

// Registry follows the sockets below a directory.
type Registry struct {
	dir      string
	handlers map[string]Handler
	log      *slog.Logger

	mu  sync.Mutex
	own []Plugin

	// For Run's goroutine alone.
	sockets map[string]*socket
}

// New makes a Registry of the sockets below dir, which may not be there yet, with who
// takes plugins of each type.
func New(dir string, handlers map[string]Handler, log *slog.Logger) *Registry {
	return &Registry{dir: dir, handlers: maps.Clone(handlers), log: log, sockets: map[string]*socket{}}
}

// Handle has h take the plugins of one more type. It is called before Run.
func (r *Registry) Handle(kind string, h Handler) { r.handlers[kind] = h }

// Own takes in a plugin that is part of this process and serves at its endpoint for as
// long as the process runs. It is called before Run.
func (r *Registry) Own(p Plugin) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = append(r.own, p)
}

// Run takes plugins in and lets them go until ctx ends. Those that are there then stay
// registered: the next process finds them.
func (r *Registry) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	r.mu.Lock()
	for _, p := range r.own {
		wg.Go(func() { r.takeOwn(ctx, p) })
	}
	r.mu.Unlock()

	w, err := fsnotify.NewWatcher()
	if err != nil { // inotify instances are a limited, shared resource
		r.log.Warn("plugins are noticed late: their directory is looked at from time to time only", "dir", r.dir, "err", err)
		w = &fsnotify.Watcher{}
	} else {
		defer w.Close()
	}
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	for {
		r.look(ctx, &wg, w)
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-w.Events:
		case err := <-w.Errors: // an overflow, mostly
			r.log.Debug("plugins are looked for again", "dir", r.dir, "err", err)
		}
	}
}

// look compares the sockets that are there with those that are followed.
func (r *Registry) look(ctx context.Context, wg *sync.WaitGroup, w *fsnotify.Watcher) {
	found, dirs := map[string]identity{}, []string{}
	if err := os.MkdirAll(r.dir, 0o750); err != nil {
		r.log.Warn("plugins cannot register", "err", err)
		return
	}
	err := filepath.WalkDir(r.dir, func(path string, d os.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil // gone meanwhile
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
			found[path] = identify(info)
		}
		return nil
	})
	if err != nil {
		r.log.Warn("plugins not looked for", "dir", r.dir, "err", err)
		return
	}
	more := false
	if w.Events != nil {
		watched := w.WatchList()
		for _, d := range dirs {
			more = !slices.Contains(watched, d) && w.Add(d) == nil || more
		}
	}
	for path, s := range r.sockets {
		if _, ok := found[path]; !ok {
			close(s.seen)
			delete(r.sockets, path)
		}
	}
	for path, id := range found {
		s := r.sockets[path]
		if s == nil {
			s = &socket{r: r, path: path, seen: make(chan struct{}, 1)}
			r.sockets[path] = s
			wg.Go(func() { s.follow(ctx) })
		}
		if s.id != id {
			s.id = id
			select {
			case s.seen <- struct{}{}:
			default: // it has not even seen the last one
			}
		}
	}
	if more {
		r.look(ctx, wg, w) // what came before the watch
	}
}

// identity tells a socket from one that was made anew under its name.
type identity struct {
	inode uint64
	made  time.Time
}

func (r *Registry) takeOwn(ctx context.Context, p Plugin) {
	h := r.handlers[p.Type]
	for pause := firstPause; ; pause = min(2*pause, mostPause) {
		err := h.Register(ctx, p)
		if err == nil || ctx.Err() != nil {
			return
		}
		r.log.Warn("plugin of this process not registered, will try again", "plugin", p.String(), "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
