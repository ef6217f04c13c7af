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

// admitTimeout is how long Admit waits before it returns an error.
const admitTimeout = 20 * time.Second

// Admit blocks until the kernel has the rules for a pod with these addresses. On timeout, the error explains what is
// missing.
func (g *Guard) Admit(ctx context.Context, uid string, addrs []netip.Addr) error {
	timeout := time.NewTimer(admitTimeout)
	defer timeout.Stop()
	initialSync := time.NewTimer(initialSyncTimeout - time.Since(g.startedAt))
	defer initialSync.Stop()
	g.mu.Lock()
	if !slices.Equal(g.podIPsByUID[uid], addrs) {
		for other, has := range g.podIPsByUID { // Drop any pod that had these addresses and terminated unnoticed.
			if other != uid && slices.ContainsFunc(has, func(a netip.Addr) bool { return slices.Contains(addrs, a) }) {
				delete(g.podIPsByUID, other)
				delete(g.deletedPods, other)
			}
		}
		g.podIPsByUID[uid] = slices.Clone(addrs)
		delete(g.admittedPods, uid)
		if g.state != nil && g.state.Any {
			g.markDirty()
		}
	}
	need := uint64(0)
	for {
		why := g.podAdmissionWaitReason(uid, &need)
		if why == nil {
			g.admittedPods[uid] = true
			g.mu.Unlock()
			return nil
		}
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout.C:
			return fmt.Errorf("the pod's network policies are not enforced yet: %w", why)
		case <-initialSync.C:
		case <-changed:
		}
		g.mu.Lock()
	}
}

// podAdmissionWaitReason returns why a pod cannot start yet, or nil. need records the generation that must be applied first. The
// caller holds g.mu.
func (g *Guard) podAdmissionWaitReason(uid string, need *uint64) error {
	switch {
	case g.admittedPods[uid], g.cfg.Off, g.cfg.Leave() != "":
		return nil
	case !g.synced && g.feedErr == nil && time.Since(g.startedAt) < initialSyncTimeout:
		// The saved state may be stale, so give a peer time to send the current one.
		return errors.New("waiting for the policies from the control plane")
	case g.state == nil && g.feedAccessDenied:
		return fmt.Errorf("this node is not authorized to read them: %w", g.feedErr)
	case g.state == nil: // This node has never received any policy state.
		// Containers must be able to restart without a reachable peer. Wait only for a peer that is reachable and
		// has not responded yet.
		if g.feedErr != nil && time.Since(g.startedAt) >= initialSyncTimeout {
			return nil
		}
		return errors.New("waiting for the policies from the control plane")
	case !g.state.Any:
		return nil
	case g.state.Pods[uid] == nil:
		return errors.Join(errors.New("the control plane has not sent this pod's policies yet"), g.feedErr)
	}
	if *need == 0 {
		*need = g.generation
	}
	if g.appliedGeneration < *need {
		// A failure to write other pods' rules must not delay a pod that no policy selects.
		if p := g.state.Pods[uid]; g.applyErr != nil && !p.Guarded() {
			return nil
		}
		return errors.Join(errors.New("their nftables rules have not been written"), g.applyErr)
	}
	return nil
}

// Forget drops a pod's state. Call it once all of the pod's processes have exited.
func (g *Guard) Forget(uid string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, known := g.podIPsByUID[uid]
	delete(g.podIPsByUID, uid)
	delete(g.admittedPods, uid)
	delete(g.deletedPods, uid)
	if known && g.state != nil && g.state.Any {
		g.markDirty()
	}
}

// Pods returns the UIDs of the pods whose addresses are known.
func (g *Guard) Pods() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.podIPsByUID))
}
