package controlplane

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/apiserver"
)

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
	// What follows a colon are the particulars, which change with every step of a start.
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
			p.setWaiting("a peer of the cluster to add this one")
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

func (p *Peer) hasLeader() error {
	if l, _ := p.node.Leader(); l == 0 {
		return fmt.Errorf("no leader is known: a majority of the peers must be up and reach each other on port %d", p.cfg.PeerPort)
	}
	return nil
}

// waitsFor is what a peer waits for whose store or API is not ready, as it follows "waiting for"; "" for nothing.
func waitsFor(store, api error) string {
	switch {
	case store != nil:
		return "the store: " + store.Error()
	case api != nil:
		return "the Kubernetes API: " + api.Error()
	}
	return ""
}

// watchReady keeps what this peer says it waits for up to date. Asking the API is a request through all of its filters, so
// one that serves is asked seldom, or when the leader is gone.
func (p *Peer) watchReady(ctx context.Context, api *apiserver.Server) {
	const waiting, serving, askEvery = 200 * time.Millisecond, time.Second, 10 * time.Second
	var served time.Time // when the API last said that it does; zero while it does not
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
