package services

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/announce"
)

const (
	// insist is how long another machine may say to have an address of this node before the neighbours are told again.
	// It is longer than two nodes differ in what they know while an address moves.
	insist = 2 * time.Second
	// defence is the least time between two such words, so that two who both insist do not flood the segment (RFC 5227
	// section 2.4, DEFEND_INTERVAL).
	defence = 10 * time.Second
	// askEvery is how often a node that stands in for a silent one asks whether that has the address after all, and
	// believed is how long an answer counts.
	askEvery = 400 * time.Millisecond
	believed = 4 * askEvery
	// wary is how long a node that heard nobody asks before it stands in: hosts count again one by one.
	wary = 10 * time.Second
)

// port is an interface, for one family.
type port struct {
	link int
	v6   bool
}

// wire is where this node speaks of an address, and hears who else does.
func (k *Keeper) wire(link netlink.Link, a netip.Addr) (*announce.Wire, error) {
	at := port{link.Attrs().Index, a.Is6()}
	if w := k.wires[at]; w != nil {
		return w, nil
	}
	w, err := announce.Open(link, a, func(w announce.Word) {
		k.mu.Lock()
		concerns := slices.Contains(k.have, w.Addr) || k.standIns[w.Addr] != nil || k.probing[w.Addr]
		k.mu.Unlock()
		if concerns {
			select {
			case k.words <- w:
			default: // it will be said again
			}
		}
	})
	if err == nil {
		k.wires[at] = w
	}
	return w, err
}

func (k *Keeper) speak(link netlink.Link, a netip.Addr, say func(*announce.Wire, netip.Addr) error) error {
	w, err := k.wire(link, a)
	if err != nil {
		return err
	}
	return say(w, a)
}

// standIn is an address that is this node's only because another one is silent. A host that comes back counts as silent
// for some seconds more, since it may have restarted. One that was only cut off has the address still, and says so when
// it is asked.
type standIn struct {
	link  netlink.Link
	ask   time.Time
	node  string // the silent one that has the address; empty: none
	until time.Time
	// first is the node that has the address when none is silent. Its answers do not count before deaf: see heard.
	first string
	deaf  time.Time
	// free is when the address counts as nobody's, if nobody answers until then; zero: it does. A node that hears no other
	// may be the one that is cut off, and so asks first.
	free time.Time
}

// standsIn is called for an address that this node is chosen for. It says who has it after all, and what is to be asked
// about it; nil: nothing.
func (k *Keeper) standsIn(c claim, machines []machine, now time.Time) (string, *standIn) {
	with := func(heard func(string) bool) string {
		all := slices.Clone(machines)
		for i, m := range all {
			all[i].alive = m.alive || m.ready && heard(m.name)
		}
		name, _ := choose(c, all)
		return name
	}
	if len(k.silent) == 0 {
		return k.cfg.NodeName, nil
	}
	first := with(func(string) bool { return true })
	if first == k.cfg.NodeName {
		return k.cfg.NodeName, nil
	}
	s := k.standIns[c.addr]
	if s == nil {
		link, err := announce.Interface(c.addr)
		if err != nil {
			return k.cfg.NodeName, nil // told when the address is taken
		}
		s = &standIn{link: link}
		if !k.lonely.IsZero() && now.Sub(k.lonely) < wary {
			s.free = now.Add(believed)
		}
	}
	s.first = first
	return with(func(name string) bool { return name == s.node }), s
}

// inquire asks for the addresses that this node stands in for, and returns when to go on, at next or before.
func (k *Keeper) inquire(now, next time.Time) time.Time {
	for a, s := range k.standIns {
		if !now.Before(s.ask) {
			_ = k.speak(s.link, a, (*announce.Wire).Ask) // as if nobody answered
			s.ask = now.Add(askEvery)
			if !s.free.IsZero() && !announce.HasLink(s.link) { // nobody has heard it
				s.free = now.Add(believed)
			}
		}
		if !s.free.IsZero() && !now.Before(s.free) {
			s.free = time.Time{}
			k.wake.ring()
		}
		if s.node != "" && !now.Before(s.until) {
			s.node = ""
			k.wake.ring()
		}
		next = earlier(next, s.ask)
	}
	return next
}

// nodeAt finds the node that has an Ethernet address, by its report or else by the kernel's neighbour table, which knows
// the hosts that this one pings. clusterNetwork is true if link is known to lead to the node's InternalIP.
func (k *Keeper) nodeAt(link netlink.Link, mac net.HardwareAddr) (m machine, clusterNetwork bool) {
	neighbours, _ := netlink.NeighList(link.Attrs().Index, netlink.FAMILY_ALL) // the next answer is looked up anew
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
	return machine{}, false
}

// silentAt is the silent node that has an Ethernet address and may keep an address, if any. One that answers only on a
// second network may not: it cannot reach the pods of other nodes, unless it is this node that is cut off.
func (k *Keeper) silentAt(link netlink.Link, mac net.HardwareAddr) string {
	m, clusterNetwork := k.nodeAt(link, mac)
	if m.ready && !m.alive && (clusterNetwork || k.cfg.Returning(m.name) || k.cfg.Isolated()) {
		return m.name
	}
	return ""
}

// lookForRivals asks the segment, when it is time, whether another machine has an address of this node. It returns when to
// ask next. An isolated node asks often, because the node that took over from it stops asking once it is not Ready.
func (k *Keeper) lookForRivals(a netip.Addr, h *holding, isolated bool, now time.Time) time.Time {
	every := recheckEvery
	if isolated {
		every = askEvery
	}
	if now.Before(h.asked.Add(every)) {
		return h.asked.Add(every)
	}
	h.asked = now
	// Any answer makes a node give way that cannot ask the control plane, so it does not invite one without cause.
	if h.ends.IsZero() && k.standIns[a] == nil && (isolated || k.cfg.Heard()) {
		_ = k.speak(h.link, a, (*announce.Wire).Ask) // as if nobody answered
	}
	return now.Add(every)
}

// heard takes in what another machine said of an address.
func (k *Keeper) heard(w announce.Word, now time.Time) {
	h, s := k.held[w.Addr], k.standIns[w.Addr]
	if w.Asks { // it may be one that stood in for this node: the neighbours still believe in that
		if h != nil && h.ends.IsZero() {
			h.told, h.tell = min(h.told, tellTimes-1), earlier(h.tell, now.Add(tellEvery))
		}
		if h != nil && s != nil && k.silentAt(s.link, w.From) == s.first {
			// The node that this one stands in for is isolated and gives way on the kernel's answer. Only one of the two may.
			s.node, s.deaf = "", now.Add(askEvery)
			k.wake.ring()
		}
		return
	}
	if p := k.probes.active[w.Addr]; p != nil && h == nil {
		k.answered(p, w, now)
	}
	if s != nil {
		if !s.free.IsZero() {
			s.free = now.Add(believed)
		}
		if name := k.silentAt(s.link, w.From); name != "" {
			if now.Before(s.deaf) {
				return
			}
			if s.node != name {
				k.wake.ring()
			}
			s.node, s.until = name, now.Add(believed)
			return
		}
	}
	k.contested(w, now)
}

// contested sees to an address that is here and that another machine says to have. While an address moves that is as it
// should be. A node that the control plane does not reach is not asked whether others took its addresses, and gives way.
// So does an isolated node, to the node that has taken over from it.
func (k *Keeper) contested(w announce.Word, now time.Time) {
	h := k.held[w.Addr]
	if h == nil || !h.ends.IsZero() {
		return
	}
	if !k.cfg.Heard() {
		k.log.Warn("another machine has taken a load balancer address, while this node cannot ask the control plane: it is left to that one", "address", w.Addr.String(), "ethernet", w.From.String())
		k.yield(w.Addr, h, now)
		return
	}
	if k.cfg.Isolated() && k.standIns[w.Addr] == nil {
		if rival, _ := k.nodeAt(h.link, w.From); rival.ready && rival.name != k.cfg.NodeName {
			k.log.Warn("another node has taken a load balancer address while this one was cut off: it is left to that node", "address", w.Addr.String(), "node", rival.name)
			k.yield(w.Addr, h, now)
			return
		}
	}
	if h.told < tellTimes { // it is being told
		return
	}
	if h.link != nil && !h.conflict.same(w.From, now) {
		if rival, _ := k.nodeAt(h.link, w.From); rival.name == "" {
			h.conflict.mac = w.From.String()
			k.wake.ring()
		}
	}
	if h.conflict.mac == w.From.String() {
		h.conflict.until = now.Add(2 * recheckEvery)
	}
	if now.Sub(h.warned) > time.Minute {
		h.warned = now
		k.log.Warn("another machine says to have a load balancer address of this node; if this comes again, find it by its Ethernet address and take the address from it", "address", w.Addr.String(), "ethernet", w.From.String())
	}
	h.told, h.tell = tellTimes-1, now.Add(insist)
	if next := h.defended.Add(defence); h.tell.Before(next) {
		h.tell = next
	}
	h.defended = h.tell
}

// yield removes an address at once. It is probed before it is taken again.
func (k *Keeper) yield(a netip.Addr, h *holding, now time.Time) {
	k.yielded[a], h.ends = true, now
	delete(k.probes.trusted, a)
	k.wake.ring() // and again, until the control plane can be asked
}
