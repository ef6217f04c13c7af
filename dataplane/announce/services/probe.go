package services

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
)

const (
	// An address is free when probeCount consecutive probes, probeInterval apart, get no reply. RFC 5227 waits seconds
	// between probes, for hosts that all start at once on a slow network.
	probeCount    = 3
	probeInterval = 200 * time.Millisecond
	// reprobeAfter is the pause in probing after a machine outside the cluster has answered.
	reprobeAfter = 2 * time.Second
	// minOwnershipToSkipProbe is how long another node must have owned an address without reporting a conflict before this node may
	// take the address over without a probe.
	minOwnershipToSkipProbe = 2 * time.Second
	// conflictCheckInterval is how often the holder of an address probes whether another machine has begun to use it.
	conflictCheckInterval = 30 * time.Second
)

// conflict records that a machine outside the cluster uses an address.
type conflict struct {
	mac       string
	expiresAt time.Time // when the conflict expires, unless the machine replies again
}

func (c conflict) active(now time.Time) bool { return c.mac != "" && now.Before(c.expiresAt) }

func (c conflict) isActiveForMAC(mac net.HardwareAddr, now time.Time) bool {
	return c.active(now) && c.mac == mac.String()
}

func (c conflict) describe(a netip.Addr) string {
	return fmt.Sprintf("the machine with Ethernet address %s uses %s: remove the address from that machine, or request another address for the Service (annotation %s)",
		c.mac, a, pool.AddressesKey)
}

// probe is a running ARP or NDP check that an address is free, before this node acquires it.
type probe struct {
	link          netlink.Link
	svc           *corev1.Service
	previousOwner string // the node that had the address before

	unansweredProbes int
	nextProbeAt      time.Time
	conflict         conflict
	err              error // the error of the last attempt to assign the address
}

// prober decides which addresses must be probed. An address that is taken over from another node is not probed, so that
// failover is not delayed.
type prober struct {
	activeProbes map[netip.Addr]*probe
	// skipProbeAfter holds the time from which each address may be acquired without a probe.
	skipProbeAfter map[netip.Addr]time.Time
}

// recordOwnership notes whether another node is chosen for an address, and whether any node reports a conflict.
func (p *prober) recordOwnership(a netip.Addr, ownedByOtherNode, hasConflict bool, now time.Time) {
	if _, ok := p.skipProbeAfter[a]; hasConflict {
		delete(p.skipProbeAfter, a)
	} else if ownedByOtherNode && !ok {
		p.skipProbeAfter[a] = now.Add(minOwnershipToSkipProbe)
	}
}

// probeIfNeeded returns the running or a new probe for an address, or nil if it may be taken now.
func (p *prober) probeIfNeeded(c serviceAddress, link netlink.Link, previousOwner string, now time.Time) *probe {
	x := p.activeProbes[c.addr]
	if at, ok := p.skipProbeAfter[c.addr]; ok && !now.Before(at) {
		return nil
	}
	delete(p.skipProbeAfter, c.addr) // from now on, only the probe's result counts
	if x == nil || x.link.Attrs().Index != link.Attrs().Index {
		x = &probe{link: link, previousOwner: previousOwner}
	}
	x.svc = c.svc
	return x
}

// runProbes sends the probes that are due and acquires the free addresses. It returns the next deadline, no later than
// next.
func (k *L2Announcer) runProbes(now, next time.Time) time.Time {
	for a, p := range k.probes.activeProbes {
		switch {
		case now.Before(p.nextProbeAt):
		case p.unansweredProbes < probeCount:
			_ = k.send(p.link, a, (*announce.Conn).Probe) // A failed send counts as no reply.
			p.unansweredProbes, p.nextProbeAt = p.unansweredProbes+1, now.Add(probeInterval)
		case !announce.HasLink(p.link): // Without a link, no machine received the probes.
			delete(k.probes.activeProbes, a)
			k.wake.notify()
			continue
		default:
			k.wake.notify()
			if p.err = k.addAddressToLink(a, p.link, p.svc, p.previousOwner, now); p.err == nil {
				// runTimers announces the address next, before the following reconcile could add the rule.
				k.syncHandoverRules(context.Background(), k.nodes)
				delete(k.probes.activeProbes, a)
				continue
			}
			p.unansweredProbes, p.nextProbeAt = 0, now.Add(reprobeAfter)
		}
		next = earlier(next, p.nextProbeAt)
	}
	return next
}

// onProbeReply handles a machine's answer to a probe.
func (k *L2Announcer) onProbeReply(p *probe, w announce.Advertisement, now time.Time) {
	node, _ := k.nodeByMAC(p.link, w.From)
	switch {
	case node.name == "":
		if !p.conflict.isActiveForMAC(w.From, now) {
			k.wake.notify()
		}
		p.unansweredProbes, p.nextProbeAt = 0, now.Add(reprobeAfter)
		p.conflict = conflict{w.From.String(), now.Add(reprobeAfter + conflictCheckInterval)}
	case k.cfg.Isolated(): // That node has taken over from this one and is better connected.
		p.unansweredProbes = 0
	case k.concedesTo(node.name, w.Addr, now), k.mayReclaim(w.Addr, now) && !k.cfg.Heard():
		p.unansweredProbes, p.nextProbeAt = 0, now.Add(concessionProbeInterval)
	case !p.conflict.active(now): // That node is handing the address over.
		p.unansweredProbes, p.nextProbeAt = probeCount, now
	}
}

// conflictingMACByAddr lists the machines outside the cluster that use addresses which this node is chosen for.
func (k *L2Announcer) conflictingMACByAddr(now time.Time) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	for a, p := range k.probes.activeProbes {
		if p.conflict.active(now) {
			out[a] = p.conflict.mac
		}
	}
	for a, h := range k.held {
		if h.conflict.active(now) {
			out[a] = h.conflict.mac
		}
	}
	return out
}
