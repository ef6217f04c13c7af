package metricsapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"
	v1 "k8s.io/api/core/v1"
)

const (
	fresh     = 10 * time.Second // figures are answered with, unasked; less than the autoscaler's period
	kept      = time.Minute      // figures are answered with while there are no newer ones
	longest   = 90 * time.Second // a reading begins a rate: who asks each minute has the mean of it
	patience  = 2 * time.Second  // an answer waits for one reading
	readLimit = 10 * time.Second // a reading is given up
	// Readings begin at this pace, which bounds what they cost a peer. A number of them at a time would not do: dead nodes
	// would take every turn.
	perSecond, atOnce = 1000, 100
)

var errGivenUp = errors.New("it is unreachable")

// figures are what a node uses, and its containers; or else why that is not known.
type figures struct {
	at  time.Time
	of  map[subject]use
	err error
}

// reader reads nodes for those who ask.
type reader struct {
	life      context.Context
	transport http.RoundTripper
	pace      *rate.Limiter

	mu    sync.Mutex
	nodes map[string]*known
}

// known is what is remembered of a node that somebody has asked for, until it has not been read for the time longest.
type known struct {
	last    *reading
	figures figures
	trouble error         // of the last round: it failed, or is or was late
	round   chan struct{} // of one under way; closed when nobody is to wait for it any longer
	ended   time.Time     // the last round
	forget  *time.Timer
}

func newReader(life context.Context, t http.RoundTripper) *reader {
	return &reader{life: life, transport: t, pace: rate.NewLimiter(perSecond, atOnce), nodes: map[string]*known{}}
}

// figures returns those of each node, by its name. It fails only when ctx ends.
func (r *reader) figures(ctx context.Context, nodes []*v1.Node) (map[string]figures, error) {
	for _, round := range r.begin(nodes) {
		select {
		case <-round:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make(map[string]figures, len(nodes))
	for _, n := range nodes {
		switch k := r.nodes[n.Name]; {
		case k == nil || givenUp(n):
			out[n.Name] = figures{err: errGivenUp}
		case time.Since(k.figures.at) > kept:
			out[n.Name] = figures{err: k.trouble}
		default:
			out[n.Name] = k.figures
		}
	}
	return out, nil
}

// givenUp says whether the cluster has not heard of a node for long. One that says it is not ready may well run pods.
func givenUp(n *v1.Node) bool {
	for _, c := range n.Status.Conditions {
		if c.Type == v1.NodeReady {
			return c.Status == v1.ConditionUnknown
		}
	}
	return false
}

// begin has the nodes read whose figures are not fresh, and returns the rounds that are worth waiting for.
func (r *reader) begin(nodes []*v1.Node) (rounds []chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range nodes {
		if givenUp(n) {
			continue
		}
		k := r.nodes[n.Name]
		if k == nil {
			k = &known{}
			r.nodes[n.Name] = k
		}
		if k.round == nil && time.Since(k.ended) >= fresh {
			k.round = make(chan struct{})
			go r.run(n, k, k.last, k.round)
		}
		if k.round != nil && k.trouble == nil {
			rounds = append(rounds, k.round)
		}
	}
	return rounds
}

// run is one round: a reading, or two where there is none before it.
func (r *reader) run(n *v1.Node, k *known, before *reading, round chan struct{}) {
	release := sync.OnceFunc(func() { close(round) })
	defer release()
	var slow error // under r.mu
	late := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if k.round == round {
			slow = fmt.Errorf("it has not answered within %s", patience)
			k.troubled(n, slow)
			release()
		}
	}
	var now *reading
	var err error
	if before == nil || time.Since(before.asked) > longest {
		if before, err = r.read(n, late); err == nil {
			time.Sleep(shortest)
		}
	}
	if err == nil {
		now, err = r.read(n, late)
	}
	var got figures
	if err == nil {
		got = figures{at: now.answered, of: between(before, now)}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		k.last, k.figures, k.trouble = now, got, slow
	} else if r.life.Err() == nil {
		k.troubled(n, err)
	}
	k.round, k.ended = nil, time.Now()
	if k.forget != nil {
		k.forget.Stop()
	}
	k.forget = time.AfterFunc(longest, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if k.round == nil && time.Since(k.ended) >= longest {
			delete(r.nodes, n.Name)
		}
	})
}

// troubled notes why a node is not waited for, and tells when that begins.
func (k *known) troubled(n *v1.Node, err error) {
	if k.trouble == nil {
		slog.Warn("what a node uses is not known: kubectl top and autoscalers do without it", "node", n.Name, "err", err)
	}
	k.trouble = err
}

// read reads a node when its turn has come, and calls late if that takes long.
func (r *reader) read(n *v1.Node, late func()) (*reading, error) {
	if err := r.pace.Wait(r.life); err != nil {
		return nil, err
	}
	defer time.AfterFunc(patience, late).Stop()
	ctx, cancel := context.WithTimeout(r.life, readLimit)
	defer cancel()
	return read(ctx, r.transport, n)
}
