package alive

import (
	"net/netip"
	"slices"
)

const (
	// hintRedundancy is the number of monitors whose share of the ring includes a given host.
	hintRedundancy = 3
	// maxHintsPerRound lets a monitor reach its share of 8,000 hosts in one round.
	maxHintsPerRound = 1024
	// minHostsPerArcToSuppress is the cluster size, in multiples of the fanout, above which a host whose monitored hosts all
	// fail suspects its own link and sends no hints. In a smaller cluster it may be one of few survivors, and hints are cheap.
	minHostsPerArcToSuppress = 4
)

// hintBatch is a hint about one host, and its receivers.
type hintBatch struct {
	about netip.Addr
	to    []netip.Addr
}

// hintProgress tracks the hints about one monitored host.
//
// The ring is divided into one arc for each of the host's monitors, in the order in which the monitors are on the ring. A
// monitor informs its own arc and then those of the following monitors. It also monitors these, as far as they precede
// the failed host, so it knows which of them it must stand in for.
type hintProgress struct {
	recoveryDue bool // the host answers again, or its noded does
	suppressed  bool // its failure was not reported, so its recovery need not be
	arcs        int  // the number of arcs that were told of its last failure

	next, remaining int // the ring index of the next receiver, and the number of receivers left
}

// mayBeDown reports whether a monitored host cannot be relied on to send hints. Hosts that fail together may differ by one
// missed ping.
func (h *host) mayBeDown() bool {
	return !h.silentSince.IsZero() || h.missedPings >= suspectThreshold-1
}

func (h *host) isUp() bool { return !h.mayBeDown() }

// planHints starts the hints that the replies so far call for.
func (t *table) planHints() {
	if len(t.monitored) == len(t.hosts) {
		return // Every host monitors all others.
	}
	firstUp := slices.IndexFunc(t.monitored, (*host).isUp)
	suppress := firstUp < 0 && len(t.hosts) > minHostsPerArcToSuppress*len(t.monitored)
	for i, h := range t.monitored {
		p := &h.hints
		// The nearest working monitor informs all hosts, which makes up for lost hints and for other failed monitors.
		isNearest := firstUp < 0 || firstUp >= i
		failed := h.everReplied && (h.missedPings == suspectThreshold || h.missedPings == silentThreshold && isNearest)
		switch {
		case p.recoveryDue && p.suppressed:
		case p.recoveryDue && isNearest:
			t.startHints(i, len(t.monitored))
		case p.recoveryDue:
			t.startHints(i, max(p.arcs, t.arcsToInform(i)))
		case failed && h.missedPings == suspectThreshold:
			*p = hintProgress{suppressed: suppress}
			if !suppress {
				p.arcs = t.arcsToInform(i)
				t.startHints(i, p.arcs)
			}
		case failed && !suppress:
			p.suppressed, p.arcs = false, len(t.monitored)
			t.startHints(i, p.arcs)
		}
		p.recoveryDue = false
	}
}

// arcsToInform returns the number of arcs in this host's share of the hints about t.monitored[i].
func (t *table) arcsToInform(i int) int {
	arcs := hintRedundancy
	for j := 0; j < min(i, arcs-1); j++ {
		if t.monitored[j].mayBeDown() {
			arcs++
		}
	}
	return arcs
}

// startHints replaces the unsent hints about t.monitored[i].
func (t *table) startHints(i, arcs int) {
	hosts, allArcs, p := len(t.ring), len(t.monitored), &t.monitored[i].hints
	p.next, p.remaining = (allArcs-1-i)*hosts/allArcs, min(hosts, arcs*hosts/allArcs+1)
}

// takeHints returns the hints for this round. The monitored hosts share the limit equally.
func (t *table) takeHints() (batches []hintBatch) {
	var waiting []*host
	for _, h := range t.monitored {
		if h.hints.remaining > 0 {
			waiting = append(waiting, h)
		}
	}
	slices.SortStableFunc(waiting, func(a, b *host) int { return a.hints.remaining - b.hints.remaining })
	budget := maxHintsPerRound
	for i, h := range waiting {
		p, batch := &h.hints, hintBatch{about: h.addr}
		count := min(p.remaining, budget/(len(waiting)-i))
		for j := range count {
			if to := t.ring[(p.next+j)%len(t.ring)]; to != t.self && to != h.addr {
				batch.to = append(batch.to, to)
			}
		}
		p.next, p.remaining, budget = p.next+count, p.remaining-count, budget-count
		batches = append(batches, batch)
	}
	return batches
}
