package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	// failureGrace keeps a restart of the server from raising a warning.
	failureGrace = time.Minute
	// lossWarningPeriod is how long a warning lasts after lines were lost.
	lossWarningPeriod = 10 * time.Minute
)

// Feature forwards the logs while containerLogSyslog is set. reloaded has a value after each reload of the configuration.
func Feature(n *feature.Node, logs Logs, reloaded <-chan struct{}) feature.Feature {
	s := &service{node: n, logs: logs, reloaded: reloaded}
	return feature.Feature{Tasks: []feature.Task{{Name: "log forwarding", Run: s.run}}, Warnings: func() []health.Warning { return s.problems.warnings(n.Name) }}
}

type service struct {
	node     *feature.Node
	logs     Logs
	reloaded <-chan struct{}
	problems problems
}

func (s *service) run(ctx context.Context) error {
	for ctx.Err() == nil {
		cfg := s.node.Config()
		server, roots, err := cfg.LogForwarding()
		if err != nil {
			return err
		}
		path := filepath.Join(cfg.StateDir, PositionsFile)
		session, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		if server.Address != "" {
			f := &forwarder{node: s.node.Name, log: s.node.Log, logs: s.logs, path: path, problems: &s.problems, out: &sender{server: server, roots: roots}}
			wg.Go(func() { f.run(session) })
		} else if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // The next server gets no old lines.
			s.node.Log.Warn("cannot delete the positions of log forwarding", "err", err)
		}
		for next := cfg; ctx.Err() == nil && next.ContainerLogSyslog == cfg.ContainerLogSyslog && next.ContainerLogSyslogCA == cfg.ContainerLogSyslogCA; next = s.node.Config() {
			select {
			case <-ctx.Done():
			case <-s.reloaded:
			}
		}
		cancel()
		wg.Wait()
		s.problems.reset()
	}
	return ctx.Err()
}

// problems holds what the forwarder reports as warnings.
type problems struct {
	mu                     sync.Mutex
	err                    error
	failingSince, lastLoss time.Time
}

// setResult reports whether err is the first of a series.
func (p *problems) setResult(err error) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if first = err != nil && p.err == nil; first {
		p.failingSince = time.Now()
	}
	p.err = err
	return first
}

func (p *problems) noteLoss() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastLoss = time.Now()
}

func (p *problems) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err, p.lastLoss = nil, time.Time{}
}

func (p *problems) warnings(node string) []health.Warning {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.err != nil && time.Since(p.failingSince) >= failureGrace:
		return []health.Warning{health.Newf(health.LogForwardingFailing, node, "node %s has failed to forward container logs since %s: %v", node, p.failingSince.UTC().Format(time.RFC3339), p.err)}
	case !p.lastLoss.IsZero() && time.Since(p.lastLoss) < lossWarningPeriod:
		return []health.Warning{health.Newf(health.LogForwardingFailing, node, "node %s has deleted container logs before the syslog server took them", node).
			WithNextStep("`journalctl -u noded` names the containers. Make them log less, speed up the server, or raise `containerLogMaxSize`.")}
	}
	return nil
}
