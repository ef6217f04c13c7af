package controlplane

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/apiserver"
)

// setWaiting records what the peer is waiting for, and reports a change to systemd and the log. "" means that the peer
// is ready.
func (p *Peer) setWaiting(what string) {
	p.mu.Lock()
	before := p.waiting
	p.waiting = what
	p.mu.Unlock()
	if before == what {
		return
	}
	if what == "" {
		notify("STATUS=serving")
		p.log.Info("serving")
		return
	}
	notify("STATUS=waiting for " + what)
	// The details after the colon change often during startup, so such changes are logged at debug level.
	level := slog.LevelInfo
	if is, _, _ := strings.Cut(what, ":"); strings.HasPrefix(before, is+":") {
		level = slog.LevelDebug
	}
	p.log.Log(context.Background(), level, "waiting", "for", what)
}

// awaitStore waits until this peer belongs to a cluster that has a leader.
func (p *Peer) awaitStore(ctx context.Context) error {
	for {
		rctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := p.sync.current(rctx)
		cancel()
		why := p.stepsBack()
		if err == nil && why == "" {
			return nil
		}
		switch leader, _ := p.node.Leader(); {
		case err == nil:
			p.setWaiting(why)
		case len(p.node.Members()) == 0:
			p.setWaiting("the cluster to add this peer")
		case leader == 0:
			p.setWaiting(waitsFor(p.hasLeader(), nil))
		default:
			p.setWaiting("the store to catch up with the leader")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// hasLeader returns an error if this peer knows of no Raft leader.
func (p *Peer) hasLeader() error {
	if l, _ := p.node.Leader(); l == 0 {
		return fmt.Errorf("no leader is known: a majority of the peers must be up and reach each other on port %d", p.cfg.PeerPort)
	}
	return nil
}

// waitsFor turns the readiness errors of the store and the API into a phrase that follows "waiting for". It returns ""
// if both are ready.
func waitsFor(store, api error) string {
	switch {
	case store != nil:
		return "the store: " + store.Error()
	case api != nil:
		return "the Kubernetes API: " + api.Error()
	}
	return ""
}

// watchReady keeps the waiting reason current until ctx is cancelled. A readiness check passes through all of the API
// server's filters, so a ready server is checked only rarely, or when there is no leader.
func (p *Peer) watchReady(ctx context.Context, api *apiserver.Server) {
	const waiting, serving, askEvery = 200 * time.Millisecond, time.Second, 10 * time.Second
	var served time.Time // time of the last successful check; zero while not ready
	for {
		pause := serving
		if leader := p.hasLeader(); leader != nil || time.Since(served) >= askEvery {
			what := waitsFor(leader, api.Ready())
			p.setWaiting(what)
			if served = time.Now(); what != "" {
				served, pause = time.Time{}, waiting
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
