package controlplane

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/upkeep"
)

// wishes is what all hosts' wishes are made of, worked out once for each change.
type wishes struct {
	mu      sync.Mutex
	common  upkeep.Wish
	peerApt *upkeep.Apt // replaces common.Apt for this peer's own host, and never leaves it
	plan    upgrade.Plan
	known   bool
	changed chan struct{} // closed at the next
}

// followWishes recomputes the desired state after each change until ctx is cancelled. Members and CAs change rarely,
// and are polled once a minute.
func (p *Peer) followWishes(ctx context.Context) error {
	if p.awaitStore(ctx) != nil {
		return nil
	}
	plans, items, peers := p.records.Changes(ctx, upgrade.Dir), p.records.Changes(ctx, supply.Dir), p.records.Changes(ctx, "/tripod/peers/")
	for {
		if err := p.makeWishes(); err != nil {
			p.log.Warn("cannot publish supply and upgrade changes to hosts", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-plans:
		case <-items:
		case <-peers:
		case <-time.After(time.Minute):
		}
	}
}

func (p *Peer) makeWishes() error {
	c, err := p.supply.Catalog()
	if err != nil {
		return err
	}
	plan, err := p.upgrades.Plan()
	if err != nil {
		return err
	}
	common := upkeep.Wish{Images: c.Images > 0, Upgrading: plan.Open()}
	var peerApt *upkeep.Apt
	if c.Packages > 0 {
		if common.Apt, err = p.aptSettings(); err != nil {
			return err
		}
		if peerApt, err = p.withPeerPassword(*common.Apt); err != nil {
			return err
		}
	}
	w := &p.wishes
	w.mu.Lock()
	defer w.mu.Unlock()
	w.common, w.peerApt, w.plan, w.known = common, peerApt, plan, true
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
	return nil
}

// next waits until the desired state of host h has a tag other than after, and returns it.
func (w *wishes) next(ctx context.Context, h upgrade.Host, after string) (upkeep.Wish, error) {
	for {
		w.mu.Lock()
		if w.changed == nil {
			w.changed = make(chan struct{})
		}
		wish, known, changed := w.common, w.known, w.changed
		if h.Role == upgrade.Peer {
			wish.Apt = w.peerApt
		}
		wish.Order = w.plan.OrderFor(h.Role, h.Name)
		w.mu.Unlock()
		b, err := json.Marshal(wish)
		if wish.Tag = fmt.Sprintf("%.12x", sha256.Sum256(b)); err != nil || known && wish.Tag != after {
			return wish, err
		}
		select {
		case <-ctx.Done():
			return upkeep.Wish{}, fmt.Errorf("this peer is stopping: %w", ctx.Err())
		case <-changed:
		}
	}
}

// wishFor is like next, but confirms any upgrade task with a linearizable read, so that a lagging peer never hands out
// an obsolete task.
func (p *Peer) wishFor(ctx context.Context, h upgrade.Host, after string) (upkeep.Wish, error) {
	for {
		w, err := p.wishes.next(ctx, h, after)
		if err != nil || w.Order == nil {
			return w, err
		}
		asking, cancel := context.WithTimeout(ctx, 10*time.Second)
		err = p.node.ReadIndex(asking)
		cancel()
		if err != nil {
			return w, err
		}
		plan, err := p.upgrades.Plan()
		if o := plan.OrderFor(h.Role, h.Name); err != nil || o != nil && o.ID == w.Order.ID {
			return w, err
		}
		after = w.Tag
	}
}

// serveUpkeep serves a node's upgrade agent: GET waits for the node's desired state, and other methods store its
// report.
func (p *Peer) serveUpkeep(w http.ResponseWriter, r *http.Request) {
	name, err := nodeOf(r)
	if err != nil {
		peer.WriteRefusal(w, http.StatusForbidden, fmt.Errorf("%s is not a node", userOf(r)))
		return
	}
	h := upgrade.Host{Role: upgrade.Node, Name: name}
	if r.Method == http.MethodGet {
		wish, err := p.wishFor(r.Context(), h, r.URL.Query().Get("after"))
		answer(w, wish, err)
		return
	}
	var report upkeep.Report
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 256<<10)).Decode(&report); err != nil {
		peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("read the report: %w", err))
		return
	}
	answer(w, struct{}{}, p.upgrades.Tell(r.Context(), h, report))
}

// carryUpkeep passes the desired state to the upgrade agent on this peer's own host, and stores its reports, until ctx
// is cancelled.
func (p *Peer) carryUpkeep(ctx context.Context) error {
	h := upgrade.Host{Role: upgrade.Peer, Name: p.id.Name}
	upkeep.Courier{Place: upkeep.Place{Daemon: "controld"}, Log: p.log,
		Next: func(ctx context.Context, after string) (upkeep.Wish, error) { return p.wishFor(ctx, h, after) },
		Tell: func(ctx context.Context, r upkeep.Report) error { return p.upgrades.Tell(ctx, h, r) }}.Run(ctx)
	return nil
}
