package peer

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	rackLabel = "topology.tripod.dev/rack"
	// ringWindow is the number of a node's successors among which its witnesses are chosen. It bounds both the cost of a
	// choice and the number of leases that one witness serves.
	ringWindow = 12
	// poolLifetimePerNode makes the cost of rebuilding the pool independent of the cluster's size.
	poolLifetimePerNode = 200 * time.Microsecond
	// settlePeriod is how long after a change of the pool further changes are expected.
	settlePeriod = 10 * time.Second
)

type candidate struct {
	ref        fencing.WitnessRef
	lease      string // the ID of its own lease
	position   uint64
	zone, rack string
	// seemsDown limits the candidate to the nodes that already use it. They know better whether it answers.
	seemsDown bool
}

// witnessPool holds the nodes that can be witnesses, on two hash rings. All peers compute the same choice from it, and a
// node that joins or leaves affects only its neighbors on the ring. A pool is immutable.
type witnessPool struct {
	workers, peers []candidate
	// available counts the candidates that do not seem to be down.
	nodes, available int
}

func newWitnessPool(nodes []nodeLease, isPeer func(*corev1.Node) bool) *witnessPool {
	pool := &witnessPool{nodes: len(nodes)}
	for _, n := range nodes {
		ref, ok := n.announcedWitness()
		if !ok || autoscaling.HasTaint(n.node, autoscaling.DrainingTaint) {
			continue
		}
		ring := &pool.workers
		if isPeer(n.node) {
			ring = &pool.peers
		}
		*ring = append(*ring, candidate{ref, n.Lease.ID, ringPosition(ref.Node), zoneOf(n.node), rackOf(n.node), n.seemsDown()})
		if !n.seemsDown() {
			pool.available++
		}
	}
	for _, ring := range [][]candidate{pool.workers, pool.peers} {
		slices.SortFunc(ring, func(a, b candidate) int { return cmp.Compare(a.position, b.position) })
	}
	return pool
}

// witness returns the node's witness, or false if it has none or seems to be down.
func (n nodeLease) witness() (fencing.WitnessRef, bool) {
	ref, ok := n.announcedWitness()
	return ref, ok && !n.seemsDown()
}

// seemsDown reports whether the peers have lost contact with the node. The cause may be on their side.
func (n nodeLease) seemsDown() bool {
	// Either sign alone is not enough: all nodes are overdue after an outage of the control plane, and a witness works
	// while noded is stopped.
	return n.Obstacle != "" || n.overdue() && kubenode.ReadyCondition(n.node).Status == corev1.ConditionUnknown
}

// announcedWitness returns the node's witness, or false if it has none, has lost its lease or was switched off.
func (n nodeLease) announcedWitness() (fencing.WitnessRef, bool) {
	ref := fencing.WitnessRef{Node: n.node.Name, ID: n.Lease.Report.WitnessID, Address: witnessAddress(n.node, n.Lease.Report.WitnessPort)}
	return ref, n.Lease.State == fencing.Active && !machine.OffOnPurpose(n.node) && ref.ID != "" && ref.Address != ""
}

// witnessAddress returns "" if the node has no address or the port is 0.
func witnessAddress(node *corev1.Node, port int) string {
	for _, a := range node.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); a.Type == corev1.NodeInternalIP && err == nil && port != 0 {
			return netip.AddrPortFrom(ip, uint16(port)).String()
		}
	}
	return ""
}

func ringPosition(node string) uint64 {
	sum := sha256.Sum256([]byte(node))
	return binary.BigEndian.Uint64(sum[:])
}

func zoneOf(node *corev1.Node) string { return node.Labels[corev1.LabelTopologyZone] }

func rackOf(node *corev1.Node) string { return zoneOf(node) + "/" + node.Labels[rackLabel] }

// spread counts a node's witnesses by rack or by zone.
type spread struct {
	own string
	// spare is the number of witnesses that the node can lose and still renew its lease.
	spare int
	uses  map[string]int
}

// cost ranks a rack or zone for the next witness. Another one is best, so that the node can be fenced when its own fails.
// But the node must not depend on another one, which may fail together with the control plane.
func (s spread) cost(domain string) int {
	switch uses := s.uses[domain]; {
	case domain == s.own:
		return s.spare
	case uses < s.spare:
		return uses
	default:
		return uses + 1
	}
}

// choose returns the witnesses for a node, sorted by name. If there are other workers, they are at least half of the
// result, so that the lease stays valid while all peer hosts are off.
func (p *witnessPool) choose(node *corev1.Node, current []fencing.WitnessRef, avoided []avoidedWitness, now time.Time) []fencing.WitnessRef {
	usable := func(c candidate) bool {
		return c.ref.Node != node.Name && !isAvoided(avoided, c.ref.Node, c.lease, now) && (!c.seemsDown || slices.Contains(current, c.ref))
	}
	position := ringPosition(node.Name)
	workers, peers := successors(p.workers, position, usable), successors(p.peers, position, usable)
	fromWorkers := min(len(workers), fencing.MaxWitnesses)
	fromPeers := min(len(peers), fencing.MaxWitnesses-fromWorkers)
	if fromWorkers > 0 {
		fromPeers = min(fromPeers, fromWorkers)
	}
	spare := fromWorkers + fromPeers - fencing.RenewalQuorum(fromWorkers+fromPeers)
	zones, racks := spread{zoneOf(node), spare, map[string]int{}}, spread{rackOf(node), spare, map[string]int{}}
	var chosen []fencing.WitnessRef
	take := func(window []candidate, count int) {
		for range count {
			best := slices.MinFunc(window, func(a, b candidate) int {
				return cmp.Or(zones.cost(a.zone)-zones.cost(b.zone), racks.cost(a.rack)-racks.cost(b.rack))
			})
			window = slices.DeleteFunc(window, func(c candidate) bool { return c == best })
			zones.uses[best.zone]++
			racks.uses[best.rack]++
			chosen = append(chosen, best.ref)
		}
	}
	take(workers, fromWorkers)
	take(peers, fromPeers)
	slices.SortFunc(chosen, func(a, b fencing.WitnessRef) int { return cmp.Compare(a.Node, b.Node) })
	return chosen
}

func successors(ring []candidate, position uint64, usable func(candidate) bool) []candidate {
	start, _ := slices.BinarySearchFunc(ring, position, func(c candidate, p uint64) int { return cmp.Compare(c.position, p) })
	window := make([]candidate, 0, ringWindow)
	for i := 0; i < len(ring) && len(window) < ringWindow; i++ {
		if c := ring[(start+i)%len(ring)]; usable(c) {
			window = append(window, c)
		}
	}
	return window
}

// leaseOf returns the ID of a candidate's lease, or "" if the node is no candidate.
func (p *witnessPool) leaseOf(node string) string {
	for _, ring := range [][]candidate{p.workers, p.peers} {
		if i := slices.IndexFunc(ring, func(c candidate) bool { return c.ref.Node == node }); i >= 0 {
			return ring[i].lease
		}
	}
	return ""
}

// complete reports whether every node of the cluster can be a witness.
func (p *witnessPool) complete() bool { return p.available == p.nodes }

// witnessPoolCache shares one pool among the requests of a short period.
type witnessPoolCache struct {
	mu               sync.Mutex
	pool             *witnessPool
	expires, changed time.Time
}

// get returns the pool, and whether it has changed recently.
func (c *witnessPoolCache) get(build func() *witnessPool) (pool *witnessPool, changing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(c.expires) {
		next := build()
		if c.pool == nil || !slices.Equal(next.workers, c.pool.workers) || !slices.Equal(next.peers, c.pool.peers) {
			c.changed = time.Now()
		}
		c.pool, c.expires = next, time.Now().Add(time.Duration(next.nodes)*poolLifetimePerNode)
	}
	return c.pool, time.Since(c.changed) < settlePeriod
}
