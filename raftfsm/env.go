package raftfsm

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// nodeEnv is what all components of a Node share: the configuration, the peer's identity, logging, metrics and the stop
// signal. Its fields are set before Raft starts.
type nodeEnv struct {
	cfg       Config
	id        PeerID
	boot      uint64 // identifies this run; see identity
	startTime time.Time
	log       *slog.Logger
	metrics   *metrics

	stop      chan struct{}   // closed when the Node stops
	ctx       context.Context // canceled when the Node stops
	cancel    context.CancelFunc
	wg        sync.WaitGroup // the goroutines that must finish before the files are closed
	fatalOnce sync.Once
}

func newNodeEnv(cfg Config) *nodeEnv {
	cfg.Logger = cfg.Logger.With("component", "raftfsm", "peer", cfg.Name)
	e := &nodeEnv{cfg: cfg, startTime: time.Now(), log: cfg.Logger, metrics: newMetrics(), stop: make(chan struct{})}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// awaitConfigChange waits for a Raft configuration change until ctx ends or the Node stops.
func (e *nodeEnv) awaitConfigChange(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }() // see await
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-e.stop:
		return ErrStopped
	}
}

// await waits for a Raft future until the Node stops. Raft never completes futures that are still queued when it shuts
// down.
func (e *nodeEnv) await(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-e.stop:
		return raft.ErrRaftShutdown
	}
}

// fatal reports the first unrecoverable error to Config.OnFatal.
func (e *nodeEnv) fatal(err error) {
	e.fatalOnce.Do(func() {
		e.log.Error("this peer cannot continue", "error", err)
		go e.cfg.OnFatal(err)
	})
}

func (e *nodeEnv) stopping() bool {
	select {
	case <-e.stop:
		return true
	default:
		return false
	}
}
