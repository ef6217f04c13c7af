package access

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// lineage is what a cluster knows about its origin. Each restore and each recovery begins a cluster with a new ID.
//
// A cluster cannot tell whether one that it has replaced without consent is lost, or only out of reach. It therefore
// continues the backups without deleting that cluster's sets. If the other one still has a quorum, its next backup takes the
// destination back, and it keeps the sets of this one in turn.
type lineage struct {
	id    string
	peers []string // sorted
	// replaced has the earlier clusters, the last first. Those in agreed no longer run.
	replaced, agreed []string
}

func lineageOf(c cluster) lineage {
	l := lineage{id: clusterID(c)}
	for _, member := range c.Members() {
		l.peers = append(l.peers, member.ID.String())
	}
	slices.Sort(l.peers)
	for _, id := range c.Replaced() {
		l.replaced = append(l.replaced, formatClusterID(id))
	}
	for _, id := range c.Agreed() {
		l.agreed = append(l.agreed, formatClusterID(id))
	}
	return l
}

// claim returns the marker with this cluster as the owner if that needs no operator, and otherwise the same marker.
func (l lineage) claim(m sitebackup.Marker) sitebackup.Marker {
	if m.Cluster == l.id {
		return m
	}
	if i := slices.Index(m.Predecessors, l.id); i >= 0 {
		m.Displaced = slices.Concat(m.Displaced, m.Predecessors[i+1:], []string{m.Cluster})
		m.Predecessors, m.TakenBack = m.Predecessors[:i], true
		return l.becomeOwner(m)
	}
	owner := slices.Index(l.replaced, m.Cluster)
	if owner < 0 || slices.Contains(m.Displaced, l.id) || overlaps(l.replaced[:owner], m.Displaced) {
		return m
	}
	mayRun := slices.DeleteFunc(slices.Clone(l.replaced[:owner+1]), func(id string) bool { return slices.Contains(l.agreed, id) })
	if len(mayRun) > 0 && !overlaps(l.peers, m.Peers) { // A restore on a new host creates a new peer.
		return m
	}
	slices.Reverse(mayRun)
	m.Predecessors = slices.Concat(m.Predecessors, mayRun)
	return l.becomeOwner(m)
}

// takeOver returns the marker after an operator has declared that this cluster replaces all others.
func (l lineage) takeOver(m sitebackup.Marker) sitebackup.Marker {
	m.Displaced = slices.DeleteFunc(slices.Concat(m.Displaced, m.Predecessors, []string{m.Cluster}), func(id string) bool { return id == l.id })
	m.Predecessors, m.TakenBack = nil, false
	return l.becomeOwner(m)
}

func (l lineage) becomeOwner(m sitebackup.Marker) sitebackup.Marker {
	if m.Cluster != l.id {
		m.Handovers++
	}
	m.Cluster, m.Peers = l.id, l.peers
	return m
}

// ownClusters is catalog.Catalog.OwnClusters.
func (l lineage) ownClusters(m sitebackup.Marker) []string {
	if len(m.Predecessors) == 0 && !m.TakenBack {
		return nil
	}
	own := []string{l.id}
	for _, id := range l.replaced {
		if slices.Contains(m.Predecessors, id) {
			break
		}
		if !m.TakenBack || !slices.Contains(m.Displaced, id) {
			own = append(own, id)
		}
	}
	return own
}

func overlaps(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
