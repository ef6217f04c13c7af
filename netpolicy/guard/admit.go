package guard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// admitAfter is how long Admit waits before it tells why.
const admitAfter = 20 * time.Second

// Admit returns when the kernel has the rules of a pod with these addresses, or an error that says what they wait for.
func (g *Guard) Admit(ctx context.Context, uid string, addrs []netip.Addr) error {
	late := time.NewTimer(admitAfter)
	defer late.Stop()
	early := time.NewTimer(firstWord - time.Since(g.began))
	defer early.Stop()
	g.mu.Lock()
	if !slices.Equal(g.addrs[uid], addrs) {
		for other, has := range g.addrs { // of a pod that ended while nobody looked
			if other != uid && slices.ContainsFunc(has, func(a netip.Addr) bool { return slices.Contains(addrs, a) }) {
				delete(g.addrs, other)
				delete(g.kept, other)
			}
		}
		g.addrs[uid] = slices.Clone(addrs)
		delete(g.passed, uid)
		if g.told != nil && g.told.Any {
			g.change()
		}
	}
	need := uint64(0)
	for {
		why := g.waits(uid, &need)
		if why == nil {
			g.passed[uid] = true
			g.mu.Unlock()
			return nil
		}
		moved := g.moved
		g.mu.Unlock()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-late.C:
			return fmt.Errorf("the pod's network policies are not in force yet: %w", why)
		case <-early.C:
		case <-moved:
		}
		g.mu.Lock()
	}
}

// waits says what a pod waits for; need is the change that the kernel must have. g.mu is held.
func (g *Guard) waits(uid string, need *uint64) error {
	switch {
	case g.passed[uid], g.cfg.Off, g.cfg.Leave() != "":
		return nil
	case !g.heard && g.deaf == nil && time.Since(g.began) < firstWord:
		// What is on disk may be older than the policies: a peer that answers has the first word.
		return errors.New("the cluster has not told them yet")
	case g.told == nil && g.denied:
		return fmt.Errorf("this node may not read them: %w", g.deaf)
	case g.told == nil: // a node that has never heard of policies
		// Containers start again without any peer, and so did they before nodes knew policies. A peer that is there, and has
		// not answered yet, is waited for.
		if g.older || g.deaf != nil && time.Since(g.began) >= firstWord {
			return nil
		}
		return errors.New("the cluster has not told them yet")
	case !g.told.Any:
		return nil
	case g.told.Pods[uid] == nil:
		if g.older {
			return nil
		}
		return errors.Join(errors.New("the cluster has not told yet which they are"), g.deaf)
	}
	if *need == 0 {
		*need = g.wanted
	}
	if g.made < *need {
		// The kernel refuses other pods' rules: that is no reason to hold back one that has none.
		if p := g.told.Pods[uid]; g.err != nil && !p.Guarded() {
			return nil
		}
		return errors.Join(errors.New("the kernel does not have their rules"), g.err)
	}
	return nil
}

// Forget takes that no process of a pod is left.
func (g *Guard) Forget(uid string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, known := g.addrs[uid]
	delete(g.addrs, uid)
	delete(g.passed, uid)
	delete(g.kept, uid)
	if known && g.told != nil && g.told.Any {
		g.change()
	}
}

// Pods are those whose addresses are known.
func (g *Guard) Pods() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.addrs))
}
