package guard

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// keeping is a pod that the cluster has forgotten, and the last State that had it: its policies may be gone by now.
type keeping struct {
	pod *netpolicy.Pod
	in  *netpolicy.State
}

// Update takes the cluster's word.
func (g *Guard) Update(u *netpolicy.Update) {
	g.mu.Lock()
	defer g.mu.Unlock()
	was := g.told
	g.told, g.heard, g.deaf, g.older, g.denied = g.told.After(u), true, nil, false, false
	if !g.told.Any {
		clear(g.kept)
	} else if was != nil {
		for uid := range g.addrs {
			if g.told.Pods[uid] != nil {
				delete(g.kept, uid)
			} else if p := was.Pods[uid]; p != nil {
				g.kept[uid] = keeping{p, was}
			}
		}
	}
	g.change()
}

// Deaf takes why the cluster says nothing. older: its peer is of a release that knows no policies.
func (g *Guard) Deaf(err error, older bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.deaf == nil {
		g.since = time.Now()
	}
	g.deaf, g.older, g.denied = err, older, g.denied && !older
	g.move()
}

// Denied records that a peer that serves policies refuses to send them to this node. New pods still reach the node
// meanwhile, so they wait until the next Update, unless the cluster was last known to have no policy.
func (g *Guard) Denied(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.denied {
		g.since = time.Now()
	}
	g.deaf, g.older, g.denied = err, false, true
	g.move()
}

// current is the State to enforce: with the addresses that the runtime told. g.mu is held.
func (g *Guard) current() *netpolicy.State {
	if g.told == nil {
		return nil
	}
	st := *g.told
	st.Pods = maps.Clone(g.told.Pods)
	if len(g.kept) > 0 {
		st.Policies, st.Sets = maps.Clone(g.told.Policies), maps.Clone(g.told.Sets)
		for uid, k := range g.kept {
			st.Pods[uid] = k.pod
			k.restore(&st)
		}
	}
	st.Policies = g.tunnels.apply(st.Policies)
	taken := map[netip.Addr]bool{}
	for _, addrs := range g.addrs {
		for _, a := range addrs {
			taken[a] = true
		}
	}
	for uid, p := range st.Pods {
		addrs, ok := g.addrs[uid]
		if !ok { // of an earlier pod, maybe
			addrs = slices.DeleteFunc(slices.Clone(p.Addrs), func(a netip.Addr) bool { return taken[a] })
		}
		if !slices.Equal(addrs, p.Addrs) {
			c := *p
			c.Addrs = addrs
			st.Pods[uid] = &c
		}
	}
	return &st
}

// restore gives a State the pod's policies that it has no more, with their sets.
func (k keeping) restore(st *netpolicy.State) {
	for _, name := range slices.Concat(k.pod.Ingress, k.pod.Egress, k.pod.Cluster) {
		p := k.in.Policies[name]
		if st.Policies[name] != nil || p == nil {
			continue
		}
		st.Policies[name] = p
		for _, r := range slices.Concat(p.Ingress, p.Egress) {
			for _, set := range append([]string{r.Peers}, r.Named...) {
				if s := k.in.Sets[set]; s != nil && st.Sets[set] == nil {
					st.Sets[set] = s
				}
			}
		}
	}
}

// Decide says what the policies say of a connection of this node's pods; nil where nothing is known.
func (g *Guard) Decide(c netpolicy.Conn) *netpolicy.Decision {
	st := g.now()
	if st == nil {
		return nil
	}
	d := st.Decide(c)
	return &d
}

func (g *Guard) now() *netpolicy.State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.current()
}
