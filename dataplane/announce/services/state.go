package services

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

// saveState publishes the held addresses and stores them for the next process.
func (k *L2Announcer) saveState() {
	all := slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare)
	k.mu.Lock()
	k.heldAddrs = all
	k.mu.Unlock()
	state := map[netip.Addr]string{}
	for a, h := range k.held {
		state[a] = h.previousOwner
	}
	k.state.Save(state)
}

// adoptPreviousAddresses takes over the addresses of the previous process that have not expired. Other nodes hold the rest by now.
func (k *L2Announcer) adoptPreviousAddresses() {
	all, err := statefile.Read[map[netip.Addr]string](k.cfg.StateFile)
	if err != nil {
		k.log.Warn("cannot read which load balancer addresses this node held before the restart", "err", err)
	}
	now := time.Now()
	for a, from := range all {
		link, err := announce.Interface(a)
		if err != nil {
			continue
		}
		if had, own, err := announce.Has(link, a); err != nil || !had || own {
			continue
		}
		k.held[a] = &heldAddress{link: link, previousOwner: from, announcementsSent: announceCount, renewAt: now, expiresAt: now.Add(Lifetime), probedAt: now}
		k.probes.skipProbeAfter[a] = now
		_, _ = k.connFor(link, a) // Listen for conflicts. The next announcement reports a failure.
	}
	k.saveState()
}

// Reset removes the addresses and rules that a stopped L2Announcer and Speaker left on this host.
func Reset(stateFile string) error {
	all, err := statefile.Read[map[netip.Addr]string](stateFile)
	errs := []error{err}
	for a := range all {
		link, err := announce.Interface(a)
		if err != nil {
			continue // its network is gone, and so is the address
		}
		if had, own, err := announce.Has(link, a); err == nil && had && !own {
			_, err = announce.Remove(link, a)
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, removeTables(handoverTable), removeTables(rejectTable))...)
}
