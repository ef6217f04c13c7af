package alive

import (
	"cmp"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"
)

const (
	// every is the time between two rounds.
	every = 150 * time.Millisecond
	// doubted is after how many unanswered pings the others are told to look, silent after how many a host is silent.
	// Whoever was told needs one less, and so nobody more than 1.5 s from the end of a host.
	doubted, silent = 3, 5
	// looks is how many rounds a host is pinged after others gave word of it.
	looks = silent + 3
	// again is how often a host is pinged that others look after, while it is silent or has never answered.
	again = time.Minute
	// alone is after which time nobody's answer is nobody's life: before, it may be this host that is cut off.
	alone = 10 * time.Second
	// greeted is how many of those are pinged in one round.
	greeted = 100
	// blink is the longest silence that cannot have been a restart of the host.
	blink = 3 * time.Second
	// settles is the time from a noded that can be reached to its pods' states in the API.
	settles = 5 * time.Second
	// mute is how long a host that answers pings is given for its noded: a firewall may hide that.
	mute = time.Minute
)

// host is what is known of another host.
type host struct {
	addr  netip.Addr
	mine  bool // to look after all the time
	heard bool // has answered once
	asked int  // pings since its last answer
	looks int  // rounds left, by others' word
	tell  int  // how often the others are still to be told

	blocked int // pings since its last answer that this host's own firewall dropped

	since time.Time // of its silence; zero: it is not silent
	next  time.Time // when it is pinged without anybody's word, where others look after it

	// Of a host that answers again after a silence that may have been a restart.
	back   time.Time // the first answer; zero: none
	spoken time.Time // when its noded could be reached
}

// table is what is known of all of them.
type table struct {
	self   netip.Addr
	reach  int // how many hosts each looks after
	hosts  map[netip.Addr]*host
	sorted []*host

	lonely time.Time // since when nobody answers; zero: somebody does, or nobody ever did
	cut    bool      // so it may be this host that is cut off
}

// turn is what is to be done after a round.
type turn struct {
	ping    []netip.Addr
	tell    []netip.Addr // everybody is to look at these
	dial    []netip.Addr // does anything answer at their noded's port?
	changed []netip.Addr // silent now, or no longer
	cut     bool         // whether this host may be cut off changed
}

func newTable(self netip.Addr, reach int) *table {
	return &table{self: self, reach: reach, hosts: map[netip.Addr]*host{}}
}

// set says which other hosts there are.
func (t *table) set(addrs []netip.Addr) {
	there := map[netip.Addr]bool{}
	ring := []netip.Addr{t.self}
	for _, a := range addrs {
		if a == t.self || there[a] {
			continue
		}
		there[a] = true
		ring = append(ring, a)
		if t.hosts[a] == nil {
			t.hosts[a] = &host{addr: a}
		}
	}
	t.sorted = t.sorted[:0]
	for a, h := range t.hosts {
		if !there[a] {
			delete(t.hosts, a)
			continue
		}
		h.mine = false
		t.sorted = append(t.sorted, h)
	}
	slices.SortFunc(t.sorted, func(a, b *host) int { return a.addr.Compare(b.addr) })
	// Neighbours on the ring are not those of a rack, which may lose its power as one.
	slices.SortFunc(ring, func(a, b netip.Addr) int { return cmp.Or(cmp.Compare(place(a), place(b)), a.Compare(b)) })
	me := slices.Index(ring, t.self)
	for i := 1; i <= min(t.reach, len(ring)-1); i++ {
		t.hosts[ring[(me+i)%len(ring)]].mine = true
	}
}

// place is where a host stands on the ring.
func place(a netip.Addr) uint64 {
	h := fnv.New64a()
	b := a.As16()
	_, _ = h.Write(b[:])
	v := h.Sum64() // of addresses that differ in their last bits, so do these
	v = (v ^ v>>32) * 0x9e3779b97f4a7c15
	return v ^ v>>29
}

// answered takes in that a host answered a ping, and tells whether it counts again.
func (t *table) answered(a netip.Addr, now time.Time) bool {
	h := t.hosts[a]
	if h == nil {
		return false
	}
	if h.mine && (h.asked > doubted || !h.since.IsZero() && h.back.IsZero()) {
		h.tell = 2
	}
	h.heard, h.asked, h.blocked = true, 0, 0
	if h.since.IsZero() || !h.back.IsZero() {
		return false
	}
	if now.Sub(h.since) <= blink {
		h.since = time.Time{}
		return true
	}
	h.back = now
	return false
}

// unasked takes in that the last ping to a host did not leave this one.
func (t *table) unasked(a netip.Addr) {
	if h := t.hosts[a]; h != nil && h.asked > 0 {
		h.asked--
	}
}

// blocked records that this host's firewall dropped the last ping to a host. That does not make the other host silent,
// but this host is isolated if it can reach nobody.
func (t *table) blocked(a netip.Addr) {
	if h := t.hosts[a]; h != nil {
		h.blocked++
	}
}

// spoke takes in what a host's kernel said at its noded's port: that noded is there, or that it is not. It tells whether
// that changes who is silent.
func (t *table) spoke(a netip.Addr, noded bool, now time.Time) bool {
	h := t.hosts[a]
	switch {
	case h == nil:
		return false
	case !h.back.IsZero():
		if noded && h.spoken.IsZero() {
			h.spoken = now
		}
		return false
	case !h.heard || h.asked < doubted && h.blocked < doubted: // it answers pings again
		return false
	}
	return t.unjudge(h)
}

// unjudge is for a host that lives without answering pings: something drops them. It is not judged before it answers
// again. It tells whether the host was silent.
func (t *table) unjudge(h *host) bool {
	was := !h.since.IsZero()
	*h = host{addr: h.addr, mine: h.mine}
	return was
}

// restore takes in that a host was dead to the process before this one. It may be back since: then it counts at once.
func (t *table) restore(a netip.Addr, now time.Time) {
	if h := t.hosts[a]; h != nil && !h.heard {
		h.heard, h.since = true, now
		t.lonely = now.Add(-alone) // that it was not this host which was cut off had been found out
	}
}

// look takes in somebody's word that a host is worth a look.
func (t *table) look(a netip.Addr) {
	if h := t.hosts[a]; h != nil {
		h.looks = looks
	}
}

// reported takes in that a host's noded told the API something at a time. Who does so while silent lives. It tells
// whether that changes anything.
func (t *table) reported(a netip.Addr, at time.Time) bool {
	h := t.hosts[a]
	if h == nil || h.since.IsZero() || at.Sub(h.since) < settles {
		return false
	}
	if !h.back.IsZero() { // as good as if it could be reached
		if h.spoken.IsZero() && at.After(h.back) {
			h.spoken = at
		}
		return false
	}
	return t.unjudge(h)
}

// silent tells whether a host is to be left alone.
func (t *table) silent(a netip.Addr) bool {
	h := t.hosts[a]
	return h != nil && !h.since.IsZero()
}

// dead tells whether a host is silent and it is not this one that is cut off.
func (t *table) dead(a netip.Addr) bool { return t.silent(a) && !t.cut }

// listen finds out whether this host may be cut off, and tells whether that changed.
func (t *table) listen(now time.Time) bool {
	asked, answer := 0, 0
	for _, h := range t.sorted {
		if h.mine && h.heard {
			asked++
			if h.since.IsZero() && h.blocked < silent {
				answer++
			}
		}
	}
	switch {
	case asked == 0 || answer > 0:
		t.lonely = time.Time{}
	case t.lonely.IsZero():
		t.lonely = now
	}
	was := t.cut
	t.cut = !t.lonely.IsZero() && now.Sub(t.lonely) < alone
	return t.cut != was
}

// round judges by the answers so far, and says whom to ping next. An answer may take until the next round.
func (t *table) round(now time.Time) turn {
	var do turn
	greetings := 0
	for _, h := range t.sorted {
		lost := h.asked >= silent || h.asked == silent-1 && h.looks > 0
		if lost {
			h.back, h.spoken = time.Time{}, time.Time{}
		}
		returned := !h.back.IsZero() && (!h.spoken.IsZero() && now.Sub(h.spoken) >= settles || now.Sub(h.back) >= mute)
		switch {
		case lost && h.heard && h.since.IsZero():
			h.since, h.next = now, now.Add(again)
			do.changed = append(do.changed, h.addr)
		case returned:
			h.since, h.back, h.spoken = time.Time{}, time.Time{}, time.Time{}
			do.changed = append(do.changed, h.addr)
		case !h.back.IsZero() && h.spoken.IsZero(), h.back.IsZero() && h.heard && h.asked == doubted:
			do.dial = append(do.dial, h.addr)
		case h.heard && h.since.IsZero() && h.blocked%silent == doubted: // The firewall may drop only pings.
			do.dial = append(do.dial, h.addr)
		}
		if h.mine && h.heard && (h.asked == doubted || h.asked == silent) {
			h.tell = 1
		}
		if h.tell > 0 {
			h.tell--
			do.tell = append(do.tell, h.addr)
		}
		if !h.mine && (!h.heard || !h.since.IsZero()) && greetings < greeted && !now.Before(h.next) {
			greetings++
			h.looks, h.next = max(h.looks, doubted), now.Add(again)
		}
		if h.mine || h.looks > 0 || !h.back.IsZero() {
			h.looks = max(0, h.looks-1)
			h.asked++
			do.ping = append(do.ping, h.addr)
		}
	}
	do.cut = t.listen(now)
	return do
}
