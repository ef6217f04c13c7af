package services

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/announce"
)

const (
	// addressDefenseDelay is how long this node waits before it announces an address that another machine claims. It is longer
	// than two nodes disagree about the owner during a move.
	addressDefenseDelay = 2 * time.Second
	// addressDefenseInterval is the minimum time between two such announcements, so that two conflicting machines do not flood
	// the network (RFC 5227 section 2.4, DEFEND_INTERVAL).
	addressDefenseInterval = 10 * time.Second
	// failoverProbeInterval is how often a node that took over from an unreachable node probes whether that node still
	// has the address. probeReplyTTL is how long a reply remains valid.
	failoverProbeInterval = 400 * time.Millisecond
	probeReplyTTL         = 4 * failoverProbeInterval
	// isolationCooldown is how long after being isolated a node probes before it takes an address over, because the
	// other nodes become reachable again one by one.
	isolationCooldown = 10 * time.Second
)

// connKey identifies an ARP or NDP socket by interface and IP family.
type connKey struct {
	linkIndex int
	v6        bool
}

// connFor returns the ARP or NDP socket for an interface and address, opening it if necessary.
func (k *L2Announcer) connFor(link netlink.Link, a netip.Addr) (*announce.Conn, error) {
	key := connKey{link.Attrs().Index, a.Is6()}
	if w := k.conns[key]; w != nil {
		return w, nil
	}
	w, err := announce.Open(link, a, func(w announce.Advertisement) {
		k.mu.Lock()
		relevant := slices.Contains(k.heldAddrs, w.Addr) || k.failovers[w.Addr] != nil || k.addrsBeingProbed[w.Addr]
		k.mu.Unlock()
		if relevant {
			select {
			case k.receivedAdvertisements <- w:
			default: // Drop the packet; the sender repeats it.
			}
		}
	})
	if err == nil {
		k.conns[key] = w
	}
	return w, err
}

func (k *L2Announcer) send(link netlink.Link, a netip.Addr, sendPacket func(*announce.Conn, netip.Addr) error) error {
	w, err := k.connFor(link, a)
	if err != nil {
		return err
	}
	return sendPacket(w, a)
}

// failover tracks an address that this node owns only because another node is unreachable. A returning node counts as
// unreachable for a few more seconds, since it may have rebooted. If it was only partitioned, it still has the address
// and replies to probes.
type failover struct {
	link              netlink.Link
	nextProbeAt       time.Time
	unreachableHolder string // the unreachable node that still has the address, if any
	holderExpiry      time.Time
	// primaryOwner is the owner when all nodes are reachable. Its replies are ignored until ignorePrimaryUntil; see
	// onAdvertisement.
	primaryOwner       string
	ignorePrimaryUntil time.Time
	// assumeUnusedAt is when the address counts as unused if no machine replies; zero means that it already does. A node that
	// reaches no other node may itself be partitioned, so it probes first.
	assumeUnusedAt time.Time
}

// resolveFailover is called for an address that this node was chosen for. It returns the effective owner, and the
// failover state to probe, which is nil if this node is the regular owner.
func (k *L2Announcer) resolveFailover(c serviceAddress, nodes []nodeInfo, now time.Time) (string, *failover) {
	ownerAssuming := func(reachable func(string) bool) string {
		all := slices.Clone(nodes)
		for i, m := range all {
			all[i].alive = m.alive || m.ready && reachable(m.name)
		}
		name, _ := chooseOwner(c, all)
		return name
	}
	if len(k.unreachableNodes) == 0 {
		return k.cfg.NodeName, nil
	}
	primary := ownerAssuming(func(string) bool { return true })
	if primary == k.cfg.NodeName {
		return k.cfg.NodeName, nil
	}
	s := k.failovers[c.addr]
	if s == nil {
		link, err := announce.Interface(c.addr)
		if err != nil {
			return k.cfg.NodeName, nil // acquire reports the error.
		}
		s = &failover{link: link}
		if !k.lastIsolated.IsZero() && now.Sub(k.lastIsolated) < isolationCooldown {
			s.assumeUnusedAt = now.Add(probeReplyTTL)
		}
	}
	s.primaryOwner = primary
	return ownerAssuming(func(name string) bool { return name == s.unreachableHolder }), s
}

// probeFailovers sends the probes that are due for failed-over addresses. It returns the next deadline, no later than
// next.
func (k *L2Announcer) probeFailovers(now, next time.Time) time.Time {
	for a, s := range k.failovers {
		if !now.Before(s.nextProbeAt) {
			_ = k.send(s.link, a, (*announce.Conn).Probe) // A failed send counts as no reply.
			s.nextProbeAt = now.Add(failoverProbeInterval)
			if !s.assumeUnusedAt.IsZero() && !announce.HasLink(s.link) { // Without a link, no machine received the probe.
				s.assumeUnusedAt = now.Add(probeReplyTTL)
			}
		}
		if !s.assumeUnusedAt.IsZero() && !now.Before(s.assumeUnusedAt) {
			s.assumeUnusedAt = time.Time{}
			k.wake.notify()
		}
		if s.unreachableHolder != "" && !now.Before(s.holderExpiry) {
			s.unreachableHolder = ""
			k.wake.notify()
		}
		next = earlier(next, s.nextProbeAt)
	}
	return next
}

// nodeByMAC finds the node that has an Ethernet address, by its report or else by the kernel's neighbour table, which knows
// the hosts that this one pings. clusterNetwork is true if link is known to lead to the node's InternalIP.
func (k *L2Announcer) nodeByMAC(link netlink.Link, mac net.HardwareAddr) (m nodeInfo, clusterNetwork bool) {
	neighbours, _ := netlink.NeighList(link.Attrs().Index, netlink.FAMILY_ALL) // On error, the next reply repeats the lookup.
	for _, n := range neighbours {
		if ip, ok := netip.AddrFromSlice(n.IP); ok && bytes.Equal(n.HardwareAddr, mac) {
			if m, found := k.reports.byIP[ip.Unmap()]; found {
				return *m, true
			}
		}
	}
	if m, found := k.reports.byMAC[mac.String()]; found {
		return *m, false
	}
	return nodeInfo{}, false
}

// unreachableNodeByMAC returns the unreachable node with this MAC address, if that node may keep a Service IP.
// A node that replies only on a secondary network cannot reach the pods of other nodes, so it must give the IP up.
// That rule does not apply while the local node is the isolated one.
func (k *L2Announcer) unreachableNodeByMAC(link netlink.Link, mac net.HardwareAddr) string {
	m, clusterNetwork := k.nodeByMAC(link, mac)
	if m.ready && !m.alive && (clusterNetwork || k.cfg.Returning(m.name) || k.cfg.Isolated()) {
		return m.name
	}
	return ""
}

// probeForConflicts probes a held address if that is due, and returns the time of the next probe. An isolated node
// probes often, because the node that took over stops probing once the isolated node is NotReady.
func (k *L2Announcer) probeForConflicts(a netip.Addr, h *heldAddress, isolated bool, now time.Time) time.Time {
	interval := conflictCheckInterval
	urgent := isolated || h.duplicate.active(now)
	if urgent {
		interval = failoverProbeInterval
	}
	if now.Before(h.probedAt.Add(interval)) {
		return h.probedAt.Add(interval)
	}
	h.probedAt = now
	// Without the control plane, any reply makes this node yield, so it then probes only if it is isolated or
	// is breaking a tie.
	if h.releaseAt.IsZero() && k.failovers[a] == nil && (urgent || k.cfg.Heard()) {
		_ = k.send(h.link, a, (*announce.Conn).Probe) // A failed send counts as no reply.
	}
	return now.Add(interval)
}

// onAdvertisement handles an ARP or NDP packet from another machine.
func (k *L2Announcer) onAdvertisement(w announce.Advertisement, now time.Time) {
	if w.FromThisHost() {
		return
	}
	h, s := k.held[w.Addr], k.failovers[w.Addr]
	if w.Asks { // The prober may have taken over from this node, so announce again to correct the neighbours' caches.
		if h != nil && h.releaseAt.IsZero() {
			h.announcementsSent, h.announceAt = min(h.announcementsSent, announceCount-1), earlier(h.announceAt, now.Add(announceInterval))
		}
		if h != nil && s != nil && k.unreachableNodeByMAC(s.link, w.From) == s.primaryOwner {
			// The primary owner is isolated and will yield on this kernel's reply. This node must not yield as well.
			s.unreachableHolder, s.ignorePrimaryUntil = "", now.Add(failoverProbeInterval)
			k.wake.notify()
		}
		return
	}
	if p := k.probes.activeProbes[w.Addr]; p != nil && h == nil {
		k.onProbeReply(p, w, now)
	}
	if s != nil {
		if !s.assumeUnusedAt.IsZero() {
			s.assumeUnusedAt = now.Add(probeReplyTTL)
		}
		if name := k.unreachableNodeByMAC(s.link, w.From); name != "" {
			if now.Before(s.ignorePrimaryUntil) {
				return
			}
			if s.unreachableHolder != name {
				k.wake.notify()
			}
			s.unreachableHolder, s.holderExpiry = name, now.Add(probeReplyTTL)
			return
		}
	}
	k.onConflict(w, now)
}

// onConflict handles another machine's claim to a held address, which is normal during a move. A node without control
// plane contact cannot know whether the address was reassigned, so it yields to a confirmed claim. An isolated node also
// yields to the node that took over. Otherwise the node defends the address, until it loses a tie with another node.
func (k *L2Announcer) onConflict(w announce.Advertisement, now time.Time) {
	h := k.held[w.Addr]
	if h == nil || !h.releaseAt.IsZero() || k.breakTie(w, h, now) {
		return
	}
	if !k.cfg.Heard() && k.confirmClaim(w, h, now) {
		k.log.Warn("another machine claims a load balancer address while the control plane is unreachable; yielding the address", "address", w.Addr.String(), "ethernet", w.From.String())
		k.yieldAddress(w.Addr, h, now)
		return
	}
	if k.cfg.Isolated() && k.failovers[w.Addr] == nil {
		if other, _ := k.nodeByMAC(h.link, w.From); other.ready && other.name != k.cfg.NodeName {
			k.log.Warn("another node took over a load balancer address while this node was isolated; yielding the address", "address", w.Addr.String(), "node", other.name)
			k.yieldAddress(w.Addr, h, now)
			return
		}
	}
	if h.announcementsSent < announceCount { // An announcement is already scheduled.
		return
	}
	if h.link != nil && !h.conflict.isActiveForMAC(w.From, now) {
		if other, _ := k.nodeByMAC(h.link, w.From); other.name == "" {
			h.conflict.mac = w.From.String()
			k.wake.notify()
		}
	}
	if h.conflict.mac == w.From.String() {
		h.conflict.expiresAt = now.Add(2 * conflictCheckInterval)
	}
	if now.Sub(h.conflictLoggedAt) > time.Minute {
		h.conflictLoggedAt = now
		k.log.Warn("another machine claims a load balancer address of this node; if this repeats, find that machine by its MAC address and remove the IP from it", "address", w.Addr.String(), "ethernet", w.From.String())
	}
	h.announcementsSent, h.announceAt = announceCount-1, now.Add(addressDefenseDelay)
	if next := h.defendedAt.Add(addressDefenseInterval); h.announceAt.Before(next) {
		h.announceAt = next
	}
	h.defendedAt = h.announceAt
}

// confirmClaim reports whether a node without control plane contact must yield. A known node is believed at once. Any
// other machine may be a new node or the source of a stray packet, so it must answer a probe or repeat its claim (RFC 5227
// section 2.4), and the address is taken back when it no longer answers.
func (k *L2Announcer) confirmClaim(w announce.Advertisement, h *heldAddress, now time.Time) bool {
	if other, _ := k.nodeByMAC(h.link, w.From); other.name != "" {
		return true
	}
	if now.Sub(h.claimedAt) < addressDefenseInterval {
		k.reclaimAt[w.Addr] = now.Add(addressDefenseInterval)
		return true
	}
	h.claimedAt = now
	_ = k.send(h.link, w.Addr, (*announce.Conn).Probe) // A failed send counts as no reply.
	return false
}

// mayReclaim reports whether it is time to probe an address that was yielded to an unknown machine.
func (k *L2Announcer) mayReclaim(a netip.Addr, now time.Time) bool {
	at, yielded := k.reclaimAt[a]
	return yielded && !now.Before(at)
}

// yieldAddress removes an address at once. It is probed before it is taken again.
func (k *L2Announcer) yieldAddress(a netip.Addr, h *heldAddress, now time.Time) {
	k.yieldedAddrs[a], h.releaseAt = true, now
	delete(k.probes.skipProbeAfter, a)
	k.wake.notify() // reconcile then retries until the control plane is reachable.
}
