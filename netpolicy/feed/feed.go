// Package feed brings every node what it must know of the cluster's policies, and nothing else.
//
// A node keeps one request open, which any peer answers: first with the whole State of its pods, then with what changes,
// each as a netpolicy.Update in JSON. A blank line now and then says that the peer is there. After a new connection the
// node has the State whole again and compares.
//
// A peer says nothing before it has caught up with the cluster, so that it takes away nothing newer that another one told.
package feed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// Path is where a peer answers, behind the API's authentication and authorization.
const Path = "/tripod/v1/policies"

const (
	gather  = 20 * time.Millisecond // a change is told at once, those on its heels together
	beat    = 15 * time.Second
	silence = 4 * beat // after which a peer is given up
)

// Source knows what each node must know.
type Source interface {
	Watch(node string) (wake <-chan struct{}, stop func())
	State(node string) *netpolicy.State
}

// Server answers the nodes' requests.
type Server struct {
	Source Source
	// Node names the node that asks; an error says why it is none.
	Node func(*http.Request) (string, error)
	// Current returns when Source knows all that the cluster had decided at the call.
	Current func(context.Context) error
	// Done is closed when requests are to end.
	Done <-chan struct{}
}

// ServeHTTP tells one node until it, or the Server, goes.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "only GET is answered here", http.StatusMethodNotAllowed)
		return
	}
	node, err := s.Node(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	if err := s.Current(r.Context()); err != nil {
		http.Error(w, "this peer may not know the newest network policies: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	wake, stop := s.Source.Watch(node)
	defer stop()
	w.Header().Set("Content-Type", "application/json")
	out := http.NewResponseController(w)
	write := func(b []byte) bool {
		if _, err := w.Write(append(b, '\n')); err != nil {
			return false
		}
		return out.Flush() == nil
	}
	tick := time.NewTicker(beat)
	defer tick.Stop()
	var told *netpolicy.State
	var looked time.Time
	for {
		select {
		case <-s.Done:
			return
		case <-r.Context().Done():
			return
		case <-tick.C:
			if !write(nil) {
				return
			}
		case _, ok := <-wake:
			if !ok {
				return // the node asks by another connection
			}
			time.Sleep(gather - time.Since(looked))
			looked = time.Now()
			now := s.Source.State(node)
			u := netpolicy.Diff(told, now)
			if told != nil && u.Empty(told.Any) {
				continue
			}
			b, err := json.Marshal(u)
			if err != nil || !write(b) {
				return
			}
			told = now
		}
	}
}

// Follow reads what a peer tells until the connection ends. open makes it; the error says how it ended.
func Follow(ctx context.Context, open func(context.Context) (io.ReadCloser, error), hear func(*netpolicy.Update)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silence, func() { cancel(fmt.Errorf("nothing heard for %s", silence)) })
	defer watchdog.Stop()
	body, err := open(ctx)
	if err != nil {
		return err
	}
	defer body.Close()
	stop := context.AfterFunc(ctx, func() { body.Close() })
	defer stop()
	d := json.NewDecoder(reader{body, func() { watchdog.Reset(silence) }})
	for {
		u := &netpolicy.Update{}
		if err := d.Decode(u); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			if errors.Is(err, io.EOF) {
				err = errors.New("the peer ended the connection")
			}
			return fmt.Errorf("hear of network policies: %w", err)
		}
		hear(u)
	}
}

// reader calls alive whenever something comes.
type reader struct {
	io.Reader
	alive func()
}

func (r reader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if n > 0 {
		r.alive()
	}
	return n, err
}
