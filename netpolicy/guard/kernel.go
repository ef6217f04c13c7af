package guard

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netpolicy/rules"
	"github.com/tripod-cluster/tripod/netrules"
)

const (
	lookEvery = 2 * time.Second // how long rules that somebody removed may stay away
	retryMost = 10 * time.Second
)

type table struct {
	plan  rules.Planner
	t     *netrules.Table
	there bool
}

// Run keeps the rules until ctx ends, and leaves them as they are then.
func (g *Guard) Run(ctx context.Context) error {
	defer g.close()
	if g.cfg.Off {
		g.resign(ctx)
		<-ctx.Done()
		return nil
	}
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	wait := 100 * time.Millisecond
	var retry <-chan time.Time
	for {
		write := true
		select {
		case <-ctx.Done():
			g.keep()
			return nil
		case <-g.kick:
		case <-retry:
		case <-look.C:
			write = g.lost()
		}
		if !write {
			continue
		}
		retry = nil
		if err := g.sync(ctx); err != nil && ctx.Err() == nil {
			retry = time.After(wait)
			wait = min(2*wait, retryMost)
		} else {
			wait = 100 * time.Millisecond
		}
	}
}

// lost looks whether the rules are to be written again: somebody removed them or brought old ones back, or the pods'
// network is another's now.
func (g *Guard) lost() bool {
	g.warn()
	lost := g.left != (g.cfg.Leave() != "")
	for _, t := range g.tables {
		if ok, err := t.t.Intact(); err == nil && !ok {
			g.cfg.Log.Warn("somebody removed the rules of network policies; they are written again")
			lost = true
		}
		if !t.there { // a saved rule set that is loaded may have one, about pods that had these addresses then
			t.there, _ = t.t.Exists() // the next look asks again
			lost = lost || t.there
		}
	}
	if time.Since(g.savedAt) >= saveEvery {
		g.keep()
	}
	return lost || g.old
}

// sync writes what is wanted.
func (g *Guard) sync(ctx context.Context) error {
	g.mu.Lock()
	st, turn := g.current(), g.wanted
	heard := g.heard && (g.tunnels.known || !g.cfg.WaitForTunnelSources)
	g.mu.Unlock()
	// What an earlier process wrote is newer than what it left on disk: it stays until the cluster has spoken.
	if st == nil || g.old && !heard && time.Since(g.began) < firstWord {
		return nil
	}
	g.old, g.left = false, g.cfg.Leave() != ""
	if g.left {
		st = &netpolicy.State{}
	}
	var errs []error
	for _, t := range g.tables {
		errs = append(errs, t.write(ctx, st))
	}
	// Before a pod starts: noded may end at once, and the next one must know whom these addresses belong to.
	if !g.left && !maps.EqualFunc(g.saved, st.Pods, (*netpolicy.Pod).Equal) {
		g.save(st, turn)
	}
	err := errors.Join(errs...)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && (g.err == nil || g.err.Error() != err.Error()) && ctx.Err() == nil {
		g.cfg.Log.Error("network policies are not in force", "err", err)
	}
	g.err = err
	if err == nil {
		g.made = turn
	}
	g.move()
	return err
}

func (t *table) write(ctx context.Context, st *netpolicy.State) error {
	c := t.plan.Plan(st)
	if len(c.Chains) > 0 {
		t.there = true
		return t.t.Apply(ctx, c)
	}
	if !t.there {
		return nil
	}
	err := t.t.Delete()
	t.there = err != nil
	return err
}

// resign removes what an earlier process left. The file would be out of date when policies are switched on again.
func (g *Guard) resign(ctx context.Context) {
	err := os.Remove(g.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, t := range g.tables {
		err = errors.Join(err, t.write(ctx, &netpolicy.State{}))
	}
	if err != nil {
		g.cfg.Log.Error("network policies are switched off, and their rules may still hold: `systemctl restart noded` tries again", "err", err)
	}
}

func (g *Guard) close() error {
	var errs []error
	for _, t := range g.tables {
		errs = append(errs, t.t.Close())
	}
	return errors.Join(errs...)
}

// Remove takes away all rules of policies, where noded is to leave a host.
func Remove() error {
	var errs []error
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		t, err := netrules.OpenTable(f, rules.Name)
		if err == nil {
			err = errors.Join(t.Delete(), t.Close())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
