// Package feed streams network policy state from the control plane to the nodes. Each node receives only what affects
// its pods.
//
// A node keeps one HTTP request open to any peer. The response is a stream of netpolicy.Update values in JSON: first
// the full State, then deltas. Blank lines are heartbeats. After a reconnect, the node receives the full State again
// and compares it with its own.
//
// A peer sends nothing until it has caught up with the cluster, so it never overwrites newer state from another peer.
package feed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/internal/host/aligned"
)

// Path is the URL path of the stream. It is subject to API authentication and authorization.
const Path = "/tripod/v1/policies"

const (
	batchInterval     = 20 * time.Millisecond // minimum time between updates; the first change is sent immediately
	heartbeatInterval = 15 * time.Second
	idleTimeout       = 4 * heartbeatInterval // a node disconnects after this long without data
)

var heartbeats aligned.Scheduler

// ErrClosed means that the peer has ended the stream, because it is stopping or the stream has reached its maximum age.
var ErrClosed = errors.New("the peer closed the connection")

// Source provides each node's State and signals when it may have changed.
type Source interface {
	Watch(node string) (wake <-chan struct{}, stop func())
	State(node string) *netpolicy.State
}

// Server answers the nodes' requests.
type Server struct {
	Source Source
	// Node returns the name of the requesting node, or an error if the client is not a node.
	Node func(*http.Request) (string, error)
	// Current blocks until Source reflects all writes committed before the call.
	Current func(context.Context) error
	// Done is closed to end all streams.
	Done <-chan struct{}
}

// ServeHTTP streams updates to one node until it disconnects or Done is closed.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		http.Error(w, "only GET is allowed", http.StatusMethodNotAllowed)
		return
	}
	node, err := s.Node(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	if err := s.Current(r.Context()); err != nil {
		http.Error(w, "this peer's network policies may be out of date: "+err.Error(), http.StatusServiceUnavailable)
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
	schedule := heartbeats.Join(heartbeatInterval)
	tick := time.NewTimer(schedule.UntilNext())
	defer tick.Stop()
	var sent *netpolicy.State
	var lastRead time.Time
	for {
		select {
		case <-s.Done:
			return
		case <-r.Context().Done():
			return
		case <-tick.C:
			tick.Reset(schedule.UntilNext())
			if !write(nil) {
				return
			}
		case _, ok := <-wake:
			if !ok {
				return // The node has opened a newer connection.
			}
			time.Sleep(batchInterval - time.Since(lastRead))
			lastRead = time.Now()
			current := s.Source.State(node)
			u := netpolicy.Diff(sent, current)
			if sent != nil && u.Empty(sent.Any) {
				continue
			}
			b, err := json.Marshal(u)
			if err != nil || !write(b) {
				return
			}
			sent = current
		}
	}
}

// Follow connects with open and calls onUpdate for each update. It returns the error that ended the stream.
func Follow(ctx context.Context, open func(context.Context) (io.ReadCloser, error), onUpdate func(*netpolicy.Update)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(idleTimeout, func() { cancel(fmt.Errorf("no data received for %s", idleTimeout)) })
	defer watchdog.Stop()
	body, err := open(ctx)
	if err != nil {
		return err
	}
	defer body.Close()
	stop := context.AfterFunc(ctx, func() { body.Close() })
	defer stop()
	d := json.NewDecoder(activityReader{body, func() { watchdog.Reset(idleTimeout) }})
	for {
		u := &netpolicy.Update{}
		if err := d.Decode(u); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			if errors.Is(err, io.EOF) {
				err = ErrClosed
			}
			return fmt.Errorf("receive network policies: %w", err)
		}
		onUpdate(u)
	}
}

// activityReader calls onData after each read that returns data.
type activityReader struct {
	io.Reader
	onData func()
}

func (r activityReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if n > 0 {
		r.onData()
	}
	return n, err
}
