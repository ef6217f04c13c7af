package services

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/dataplane/announce"
)

// heldAddress is the state of an address that is assigned to an interface of this node.
type heldAddress struct {
	link netlink.Link
	// previousOwner is the node that held the address before this one.
	previousOwner     string
	announcementsSent int
	announceAt        time.Time
	renewAt           time.Time // when the next renewal is due
	expiresAt         time.Time // when the kernel removes it, if it is not renewed
	// conflictLoggedAt is when a conflict was last logged, and defendedAt when the address was last announced in response to
	// one.
	conflictLoggedAt, defendedAt time.Time
	// releaseAt is when the address will be removed. It is zero if no removal is scheduled.
	releaseAt time.Time
	// unreachableErr is why the last renewal found the address unreachable.
	unreachableErr error
	// probedAt is when the address was last probed for a conflict, and conflict is the result.
	probedAt time.Time
	conflict conflict

	duplicate duplicateHolder
	// claimedAt is when an unknown machine claimed the address while the control plane was unreachable.
	claimedAt time.Time
}

func (k *L2Announcer) forEachHeld(f func(netip.Addr, *heldAddress)) {
	for _, a := range slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare) {
		f(a, k.held[a])
	}
}

// unreachableReason explains why clients may not reach a held address, or returns "".
func (h *heldAddress) unreachableReason(a netip.Addr, now time.Time) string {
	if h.unreachableErr != nil {
		return h.unreachableErr.Error()
	}
	if h.conflict.active(now) {
		return h.conflict.describe(a)
	}
	return ""
}

// linkFor finds the interface on which this node can serve an address.
func linkFor(host *announce.Host, a netip.Addr) (netlink.Link, error) {
	link, err := host.Interface(a)
	if err != nil {
		return nil, fmt.Errorf("%w: give the AddressPool addresses of the nodes' subnet, or announce it by BGP", err)
	}
	if !announce.Running(link) {
		// A node without a link sees all others as down. It would acquire every address, and answer for all when the
		// link returns.
		return nil, fmt.Errorf("interface %s has no link: check its cable and its switch port", link.Attrs().Name)
	}
	return link, nil
}

// acquireAddress assigns an address that this node owns, or returns the conflict probe that must finish first.
func (k *L2Announcer) acquireAddress(readHost func() (*announce.Host, error), c serviceAddress, previousOwner string, now time.Time) (*probe, error) {
	host, err := readHost()
	if err != nil {
		return nil, err
	}
	link, err := linkFor(host, c.addr)
	if err != nil {
		return nil, err
	}
	if slices.Contains(host.Addresses, c.addr) && isHostAddress(link, c.addr) {
		return nil, fmt.Errorf("%s is an address of this machine itself: remove it from the AddressPool", c.addr)
	}
	if owner := k.reports.nodeNameByHostAddr[c.addr]; owner != "" {
		return nil, fmt.Errorf("%s is an address of node %s itself: remove it from the AddressPool", c.addr, owner)
	}
	p := k.probes.probeIfNeeded(c, link, previousOwner, now)
	if p == nil {
		return nil, k.addAddressToLink(c.addr, link, c.svc, previousOwner, now)
	}
	if p.conflict.active(now) {
		return p, errors.New(p.conflict.describe(c.addr))
	}
	return p, p.err
}

// isHostAddress reports whether an address is configured on an interface, where Put would give it a lifetime.
func isHostAddress(link netlink.Link, a netip.Addr) bool {
	_, own, err := announce.Has(link, a)
	return own || err != nil
}

// addAddressToLink adds an address to an interface.
func (k *L2Announcer) addAddressToLink(a netip.Addr, link netlink.Link, svc *corev1.Service, previousOwner string, now time.Time) error {
	if err := announce.Put(link, a, Lifetime); err != nil {
		return err
	}
	k.held[a] = &heldAddress{link: link, previousOwner: previousOwner, announceAt: now, renewAt: now.Add(renewInterval), expiresAt: now.Add(Lifetime),
		probedAt: now.Add(addressDefenseDelay - conflictCheckInterval)} // The previous owner has released it by then.
	k.probes.skipProbeAfter[a] = now
	delete(k.concededAt, a)
	delete(k.reclaimAt, a)
	k.saveState()
	k.log.Info("load balancer address acquired", "address", a.String(), "service", svc.Namespace+"/"+svc.Name, "interface", link.Attrs().Name)
	k.cfg.recordEvent(svc, corev1.EventTypeNormal, "Announced", fmt.Sprintf("node %s announces %s", k.cfg.NodeName, a))
	return nil
}

// runTimers performs the renewals, announcements and removals that are due, and returns the next deadline.
func (k *L2Announcer) runTimers(now time.Time) time.Time {
	next, host, isolated := k.runProbes(now, now.Add(renewInterval)), sync.OnceValues(announce.ReadHost), k.cfg.Isolated()
	k.forEachHeld(func(a netip.Addr, h *heldAddress) {
		if !now.Before(h.expiresAt) {
			// This process was paused for so long that a node with newer information may have taken the address over.
			k.log.Warn("load balancer address lost: it was not renewed in time", "address", a.String())
			delete(k.held, a)
			k.yieldedAddrs[a] = true
			k.saveState()
			k.wake.notify()
			return
		}
		if !h.releaseAt.IsZero() && !now.Before(h.releaseAt) {
			if _, err := announce.Remove(h.link, a); err != nil {
				k.log.Error("cannot remove a load balancer address; the kernel removes it when its lifetime expires", "address", a.String(), "err", err)
			} else {
				k.log.Info("load balancer address released", "address", a.String())
			}
			delete(k.held, a)
			k.saveState()
			k.wake.notify() // A yielded address may have to be acquired again.
			return
		}
		if !now.Before(h.renewAt) {
			if k.renewAddressLifetime(host, a, h) {
				h.expiresAt = now.Add(Lifetime)
			}
			h.renewAt = now.Add(renewInterval)
		}
		if h.announcementsSent < announceCount && h.releaseAt.IsZero() && !now.Before(h.announceAt) {
			if err := k.send(h.link, a, (*announce.Conn).Announce); err != nil {
				k.log.Warn("cannot announce a load balancer address; neighbours may keep sending to another node until their caches expire", "address", a.String(), "err", err)
			}
			h.announcementsSent++
			h.announceAt = now.Add(announceInterval)
		}
		next = earlier(next, k.probeForConflicts(a, h, isolated, now))
		if h.announcementsSent < announceCount && h.releaseAt.IsZero() {
			next = earlier(next, h.announceAt)
		}
		if next = earlier(next, h.renewAt); !h.releaseAt.IsZero() {
			next = earlier(next, h.releaseAt)
		}
	})
	return next
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// renewAddressLifetime renews an address, or adds it again if it was removed. It moves the address to another interface if the current
// one is gone or has no carrier. It reports whether the address is now assigned.
func (k *L2Announcer) renewAddressLifetime(readHost func() (*announce.Host, error), a netip.Addr, h *heldAddress) bool {
	putErr := announce.Put(h.link, a, Lifetime)
	fault := putErr
	if putErr != nil || !announce.HasLink(h.link) {
		var link netlink.Link
		host, err := readHost()
		if err == nil {
			link, err = linkFor(host, a)
		}
		if err == nil {
			err = announce.Put(link, a, Lifetime)
		}
		if fault = err; err == nil {
			if link.Attrs().Index != h.link.Attrs().Index {
				_, _ = announce.Remove(h.link, a) // On failure the address expires there.
			}
			h.link, h.announcementsSent, putErr = link, 0, nil
		}
	}
	if putErr != nil {
		k.log.Error("load balancer address not renewed", "address", a.String(), "err", fault)
	}
	if (fault == nil) != (h.unreachableErr == nil) {
		k.wake.notify()
		if fault == nil { // Announce again, because switches and neighbours may have learned another location.
			h.announcementsSent = 0
		}
	}
	h.unreachableErr = fault
	return putErr == nil
}
