package alive

import (
	"cmp"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"
)

const (
	// pingInterval is the time between two rounds of pings.
	pingInterval = 150 * time.Millisecond
	// After suspectThreshold missed pings a hint is sent, and after silentThreshold the host is marked silent. A
	// receiver of a hint needs one miss less, so every host detects a failure within 1.5 s.
	suspectThreshold, silentThreshold = 3, 5
	// pingRoundsAfterHint is the number of rounds for which a host is pinged after a hint, unless it answers.
	pingRoundsAfterHint = silentThreshold + 3
	// pingRoundsAfterSilence is the number of those rounds that remain once the host is silent. A hint about its recovery may
	// have arrived in the same round.
	pingRoundsAfterSilence = 2
	// maxProbesPerRound limits the pings to unmonitored hosts. Further hosts wait for their turn. A dial always follows a
	// ping, so this limits the dials too.
	maxProbesPerRound = 512
	// bootRecheckInterval is how often an unmonitored host is pinged and dialed while only its kernel answers. Its monitors
	// send a hint when its noded does, but a hint can be lost.
	bootRecheckInterval = 5 * time.Second
	// recheckInterval is how often an unmonitored host is pinged while it is silent or has never answered.
	recheckInterval = time.Minute
	// isolationGrace is how long this host assumes that it is itself partitioned when no host answers. After that the
	// others count as dead.
	isolationGrace = 10 * time.Second
	// maxRechecksPerRound limits how many rechecks of unmonitored hosts start in one round.
	maxRechecksPerRound = 100
	// maxBriefOutage is the longest outage that is too short to be a reboot.
	maxBriefOutage = 3 * time.Second
	// podStatusDelay is the time that a pod's new status needs to reach the Service rules of all nodes.
	podStatusDelay = 5 * time.Second
	// nodedTimeout is how long to wait for noded on a host that answers pings again. A firewall may block noded's port.
	nodedTimeout = time.Minute
)

// host is the detector's state for another host.
type host struct {
	addr           netip.Addr
	monitored      bool // this host pings it in every round
	everReplied    bool // it has answered at least one ping
	missedPings    int  // pings since its last answer
	hintRoundsLeft int  // remaining rounds in which to ping it after a hint
	pinged         bool // it was pinged in the previous round

	hints hintProgress

	firewallDroppedPings int // pings since its last answer that this host's own firewall dropped

	silentSince time.Time // zero if the host is not silent
	recheckAt   time.Time // when to ping an unmonitored host without a hint

	// These fields track the recovery from an outage that may have been a reboot.
	repliesResumedAt time.Time // time of the first reply, or zero
	nodedSeenAt      time.Time // when its noded became reachable, and had updated its pods' status
	nodedStarting    bool      // its noded has accepted a connection, but may not have updated that status
}

// awaitsNoded reports whether the host answers pings after a possible reboot, and its noded has not answered yet.
func (h *host) awaitsNoded() bool { return !h.repliesResumedAt.IsZero() && h.nodedSeenAt.IsZero() }

// table is the detector's state for all other hosts.
type table struct {
	self               netip.Addr
	monitoredHostCount int // number of hosts that each host monitors
	hosts              map[netip.Addr]*host
	sortedHosts        []*host
	ring               []netip.Addr // all hosts, including this one
	monitored          []*host      // the successors of this host on the ring, nearest first

	noRepliesSince   time.Time // zero if some host answers, or none ever did
	maybePartitioned bool      // true during isolationGrace
}

// roundActions lists the work that results from a round.
type roundActions struct {
	hostsToPing      []netip.Addr
	hints            []hintBatch
	hostsToDial      []netip.Addr // hosts whose noded port must be dialed
	changedHosts     []netip.Addr // hosts that became silent or recovered
	partitionChanged bool         // whether table.maybePartitioned changed
}

func newTable(self netip.Addr, fanout int) *table {
	return &table{self: self, monitoredHostCount: fanout, hosts: map[netip.Addr]*host{}}
}

// setHosts replaces the list of hosts and selects those to monitor.
func (t *table) setHosts(addrs []netip.Addr) {
	present := map[netip.Addr]bool{}
	type member struct {
		position uint64
		addr     netip.Addr
	}
	ring := []member{{ringPosition(t.self), t.self}}
	for _, a := range addrs {
		if a == t.self || present[a] {
			continue
		}
		present[a] = true
		ring = append(ring, member{ringPosition(a), a})
		if t.hosts[a] == nil {
			t.hosts[a] = &host{addr: a}
		}
	}
	t.sortedHosts = t.sortedHosts[:0]
	for a, h := range t.hosts {
		if !present[a] {
			delete(t.hosts, a)
			continue
		}
		h.monitored = false
		t.sortedHosts = append(t.sortedHosts, h)
	}
	slices.SortFunc(t.sortedHosts, func(a, b *host) int { return a.addr.Compare(b.addr) })
	// Order the ring by hash, so that a host's monitors are not all in its rack, which may lose power as a whole.
	slices.SortFunc(ring, func(a, b member) int { return cmp.Or(cmp.Compare(a.position, b.position), a.addr.Compare(b.addr)) })
	t.ring, t.monitored = make([]netip.Addr, len(ring)), nil
	for i, m := range ring {
		t.ring[i] = m.addr
	}
	me := slices.Index(t.ring, t.self)
	for i := 1; i <= min(t.monitoredHostCount, len(ring)-1); i++ {
		h := t.hosts[t.ring[(me+i)%len(ring)]]
		h.monitored = true
		t.monitored = append(t.monitored, h)
	}
}

// ringPosition returns a host's position on the hash ring.
func ringPosition(a netip.Addr) uint64 {
	h := fnv.New64a()
	b := a.As16()
	_, _ = h.Write(b[:])
	v := h.Sum64() // Adjacent addresses have similar FNV hashes, so mix the bits.
	v = (v ^ v>>32) * 0x9e3779b97f4a7c15
	return v ^ v>>29
}

// onReply records a ping reply and reports whether the host is no longer silent.
func (t *table) onReply(a netip.Addr, now time.Time) bool {
	h := t.hosts[a]
	if h == nil {
		return false
	}
	if h.monitored && (h.missedPings > suspectThreshold || !h.silentSince.IsZero() && h.repliesResumedAt.IsZero()) {
		h.hints.recoveryDue = true
	}
	h.everReplied, h.missedPings, h.firewallDroppedPings, h.hintRoundsLeft = true, 0, 0, 0
	if h.silentSince.IsZero() || !h.repliesResumedAt.IsZero() {
		return false
	}
	if now.Sub(h.silentSince) <= maxBriefOutage {
		h.silentSince = time.Time{}
		return true
	}
	h.repliesResumedAt, h.recheckAt, h.nodedStarting = now, now.Add(bootRecheckInterval), false
	return false
}

// onSendFailure records that the last ping to a host was not sent.
func (t *table) onSendFailure(a netip.Addr) {
	if h := t.hosts[a]; h != nil && h.missedPings > 0 {
		h.missedPings--
	}
}

// onFirewallDrop records that the local firewall dropped the last ping to a host. That does not make the other host silent,
// but this host is isolated if it can reach no host.
func (t *table) onFirewallDrop(a netip.Addr) {
	if h := t.hosts[a]; h != nil {
		h.firewallDroppedPings++
	}
}

// onDialResponse records that a host accepted (noded is true) or refused a connection to noded's port. It reports
// whether the host is no longer silent.
func (t *table) onDialResponse(a netip.Addr, noded bool, now time.Time) bool {
	h := t.hosts[a]
	switch {
	case h == nil:
		return false
	case !h.repliesResumedAt.IsZero():
		if noded && h.nodedSeenAt.IsZero() {
			h.nodedSeenAt, h.hints.recoveryDue = now, h.monitored
		}
		return false
	case !h.everReplied || h.missedPings < suspectThreshold && h.firewallDroppedPings < suspectThreshold: // The host answers pings again.
		return false
	}
	return t.exemptFromDetection(h)
}

// onNodedStarting records that a returned host's noded has accepted a connection, but has not confirmed its pods' status.
func (t *table) onNodedStarting(a netip.Addr) {
	if h := t.hosts[a]; h != nil && h.awaitsNoded() {
		h.nodedStarting = true
	}
}

// exemptFromDetection resets a host that is up although its pings are dropped. It cannot become silent until it has answered a ping
// again. exempt reports whether the host was silent.
func (t *table) exemptFromDetection(h *host) bool {
	was := !h.silentSince.IsZero()
	*h = host{addr: h.addr, monitored: h.monitored}
	return was
}

// restoreDeadHost marks a host that the previous process considered dead. If it has recovered since, its first reply clears the
// mark.
func (t *table) restoreDeadHost(a netip.Addr, now time.Time) {
	if h := t.hosts[a]; h != nil && !h.everReplied {
		h.everReplied, h.silentSince = true, now
		t.noRepliesSince = now.Add(-isolationGrace) // The previous process already waited for isolationGrace.
	}
}

// onHint schedules pings to a host that another host sent a hint about.
func (t *table) onHint(a netip.Addr) {
	if h := t.hosts[a]; h != nil {
		h.hintRoundsLeft = pingRoundsAfterHint
	}
}

// onHeartbeat records that a host's noded wrote to the API at a given time, which proves that a silent host is up. It
// reports whether the host is no longer silent.
func (t *table) onHeartbeat(a netip.Addr, at time.Time) bool {
	h := t.hosts[a]
	if h == nil || h.silentSince.IsZero() || at.Sub(h.silentSince) < podStatusDelay {
		return false
	}
	if !h.repliesResumedAt.IsZero() { // A heartbeat counts like a successful dial, unless dials get through.
		if h.nodedSeenAt.IsZero() && !h.nodedStarting && at.After(h.repliesResumedAt) {
			h.nodedSeenAt = at
		}
		return false
	}
	return t.exemptFromDetection(h)
}

// isSilent reports whether a host is marked as not answering.
func (t *table) isSilent(a netip.Addr) bool {
	h := t.hosts[a]
	return h != nil && !h.silentSince.IsZero()
}

// isDead reports whether a host is silent and this host does not suspect a partition of its own.
func (t *table) isDead(a netip.Addr) bool { return t.isSilent(a) && !t.maybePartitioned }

// updatePartitioned recomputes maybePartitioned and reports whether it changed.
func (t *table) updatePartitioned(now time.Time) bool {
	asked, answer := 0, 0
	for _, h := range t.monitored {
		if h.everReplied {
			asked++
			if h.silentSince.IsZero() && h.firewallDroppedPings < silentThreshold {
				answer++
			}
		}
	}
	switch {
	case asked == 0 || answer > 0:
		t.noRepliesSince = time.Time{}
	case t.noRepliesSince.IsZero():
		t.noRepliesSince = now
	}
	was := t.maybePartitioned
	t.maybePartitioned = !t.noRepliesSince.IsZero() && now.Sub(t.noRepliesSince) < isolationGrace
	return t.maybePartitioned != was
}

// evaluateRound evaluates the replies so far and returns the next actions. A reply is on time if it arrives before the next
// round.
func (t *table) evaluateRound(now time.Time) roundActions {
	t.planHints()
	actions := roundActions{hints: t.takeHints()}
	probes, waitingProbes := 0, 0
	for _, h := range t.sortedHosts {
		lost := h.missedPings >= silentThreshold || h.missedPings == silentThreshold-1 && h.hintRoundsLeft > 0
		if lost {
			h.repliesResumedAt, h.nodedSeenAt = time.Time{}, time.Time{}
		}
		returned := !h.repliesResumedAt.IsZero() && (!h.nodedSeenAt.IsZero() && now.Sub(h.nodedSeenAt) >= podStatusDelay || now.Sub(h.repliesResumedAt) >= nodedTimeout)
		switch {
		case lost && h.everReplied && h.silentSince.IsZero():
			h.silentSince, h.recheckAt = now, now.Add(recheckInterval)
			h.hintRoundsLeft = min(h.hintRoundsLeft, pingRoundsAfterSilence)
			actions.changedHosts = append(actions.changedHosts, h.addr)
		case returned:
			h.silentSince, h.repliesResumedAt, h.nodedSeenAt = time.Time{}, time.Time{}, time.Time{}
			actions.changedHosts = append(actions.changedHosts, h.addr)
		case !h.pinged:
		case h.awaitsNoded() && h.missedPings == 0, h.repliesResumedAt.IsZero() && h.everReplied && h.missedPings == suspectThreshold:
			actions.hostsToDial = append(actions.hostsToDial, h.addr)
		case h.everReplied && h.silentSince.IsZero() && h.firewallDroppedPings%silentThreshold == suspectThreshold: // The firewall may drop only pings.
			actions.hostsToDial = append(actions.hostsToDial, h.addr)
		}
		switch {
		case h.monitored || h.hintRoundsLeft == 0:
		case h.pinged:
			probes++
		default:
			waitingProbes++
		}
	}
	// Rechecks leave half of the limit free, so that they do not delay the detection of a failure.
	actions.hostsToPing = t.choosePings(now, maxProbesPerRound-probes, min(maxRechecksPerRound, maxProbesPerRound/2-probes-waitingProbes))
	actions.partitionChanged = t.updatePartitioned(now)
	return actions
}

// choosePings returns the hosts to ping in this round. It starts pinging at most newProbes unmonitored hosts, of which at most
// rechecks had no hint.
func (t *table) choosePings(now time.Time, newProbes, rechecks int) (hosts []netip.Addr) {
	for _, h := range t.sortedHosts {
		if !h.monitored && (!h.everReplied || !h.silentSince.IsZero()) && rechecks > 0 && !now.Before(h.recheckAt) {
			rechecks--
			h.hintRoundsLeft, h.recheckAt = max(h.hintRoundsLeft, suspectThreshold), now.Add(recheckInterval)
			if h.awaitsNoded() { // These pings also notice if the host fails again.
				h.hintRoundsLeft, h.recheckAt = pingRoundsAfterHint, now.Add(bootRecheckInterval)
			}
		}
		switch {
		case h.monitored || h.hintRoundsLeft == 0:
			h.pinged = h.monitored
		case !h.pinged && newProbes > 0:
			newProbes--
			h.pinged = true
		}
		if h.pinged {
			h.hintRoundsLeft = max(0, h.hintRoundsLeft-1)
			h.missedPings++
			hosts = append(hosts, h.addr)
		}
	}
	return hosts
}
