package services

import (
	"net/netip"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/announce"
)

// Two nodes whose caches differ can both choose themselves for an address. A recent write does not prove that a cache is
// current: after a restore or an outage, a watch can take a minute to return, and the control plane may stop again
// before then. The nodes therefore break the tie without the control plane, by a hash of their names and the address.
// Only the loser acts, and it takes the address back when the winner stops answering.

const (
	// duplicateGrace is how long two nodes may hold an address before the tie is broken. An ordinary move ends sooner.
	duplicateGrace = 5 * time.Second
	// duplicateTTL is how long after its last reply the other node is still probed.
	duplicateTTL = 3 * time.Second
	// concessionPeriod is how long a node with control plane contact leaves an address to the winner. It then claims the
	// address again, which makes a winner that has lost the control plane yield.
	concessionPeriod = 30 * time.Second
	// concessionProbeInterval is how often the loser checks that the winner still holds the address.
	concessionProbeInterval = time.Second
)

// duplicateHolder records that a node that would win the tie also holds an address.
type duplicateHolder struct{ since, expiresAt time.Time }

func (d duplicateHolder) active(now time.Time) bool { return now.Before(d.expiresAt) }

// winsTie reports whether the other node keeps an address that both nodes hold. An unreachable node never does.
//
// The lower score wins. That node chose itself because it knows of a reason against the preferred node, such as a drain
// or a lack of local endpoints, so it is the more likely one to be able to serve the address.
func (k *L2Announcer) winsTie(other string, a netip.Addr) bool {
	hash := hashAddr(a)
	return other != "" && k.cfg.Alive(other) && rendezvousHashScore(other, hash) < rendezvousHashScore(k.cfg.NodeName, hash)
}

// breakTie records another machine's claim to a held address, and reports whether this node gave the address up.
func (k *L2Announcer) breakTie(w announce.Advertisement, h *heldAddress, now time.Time) bool {
	if h.link == nil || !k.cfg.Heard() && !h.duplicate.active(now) { // The other node may have taken over from this one.
		return false
	}
	other, _ := k.nodeByMAC(h.link, w.From)
	if !k.winsTie(other.name, w.Addr) {
		return false
	}
	if !h.duplicate.active(now) {
		h.duplicate.since = now
	}
	h.duplicate.expiresAt = now.Add(duplicateTTL)
	if k.cfg.Heard() && now.Sub(h.duplicate.since) < duplicateGrace {
		return false
	}
	k.log.Warn("another node also holds a load balancer address; leaving the address to that node while it answers", "address", w.Addr.String(), "node", other.name)
	k.concededAt[w.Addr] = now
	k.yieldAddress(w.Addr, h, now)
	return true
}

// concedesTo reports whether a probe reply from the other node keeps this node from acquiring an address again.
func (k *L2Announcer) concedesTo(other string, a netip.Addr, now time.Time) bool {
	at, conceded := k.concededAt[a]
	return conceded && other != "" && k.cfg.Alive(other) && (!k.cfg.Heard() || k.winsTie(other, a) && now.Sub(at) < concessionPeriod)
}
