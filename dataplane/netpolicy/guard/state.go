package guard

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// deletedPod is a running pod that was deleted from the API, with the last State that contained it. Later States may
// lack its policies.
type deletedPod struct {
	pod       *netpolicy.Pod
	lastState *netpolicy.State
}

// Update applies an update from the control plane.
func (g *Guard) Update(u *netpolicy.Update) {
	g.mu.Lock()
	defer g.mu.Unlock()
	previous := g.state
	g.state, g.synced, g.feedErr, g.feedAccessDenied = g.state.After(u), true, nil, false
	if !g.state.Any {
		clear(g.deletedPods)
	} else if previous != nil {
		for uid := range g.podIPsByUID {
			if g.state.Pods[uid] != nil {
				delete(g.deletedPods, uid)
			} else if p := previous.Pods[uid]; p != nil {
				g.deletedPods[uid] = deletedPod{p, previous}
			}
		}
	}
	g.markDirty()
}

// Disconnected records why no updates arrive.
func (g *Guard) Disconnected(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.feedErr == nil {
		g.feedErrSince = time.Now()
	}
	g.feedErr = err
	g.wakeWaiters()
}

// Denied records that a peer refuses to send the policies to this node. New pods still reach the node
// meanwhile, so they wait until the next Update, unless the cluster was last known to have no policy.
func (g *Guard) Denied(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.feedAccessDenied {
		g.feedErrSince = time.Now()
	}
	g.feedErr, g.feedAccessDenied = err, true
	g.wakeWaiters()
}

// stateToEnforce returns the State to enforce, with the pod addresses reported by the runtime. The caller holds g.mu.
func (g *Guard) stateToEnforce() *netpolicy.State {
	if g.state == nil {
		return nil
	}
	st := *g.state
	st.Pods = maps.Clone(g.state.Pods)
	if len(g.deletedPods) > 0 {
		st.Policies, st.Sets = maps.Clone(g.state.Policies), maps.Clone(g.state.Sets)
		for uid, k := range g.deletedPods {
			st.Pods[uid] = k.pod
			k.restorePolicies(&st)
		}
	}
	st.Policies = g.ipBlockRewriter.rewritePolicies(st.Policies)
	taken := map[netip.Addr]bool{}
	for _, addrs := range g.podIPsByUID {
		for _, a := range addrs {
			taken[a] = true
		}
	}
	for uid, p := range st.Pods {
		addrs, ok := g.podIPsByUID[uid]
		if !ok { // Its addresses may be stale and belong to another pod by now.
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

// restorePolicies adds the pod's policies and their sets to st if they are missing.
func (k deletedPod) restorePolicies(st *netpolicy.State) {
	for _, name := range slices.Concat(k.pod.Ingress, k.pod.Egress, k.pod.Cluster) {
		p := k.lastState.Policies[name]
		if st.Policies[name] != nil || p == nil {
			continue
		}
		st.Policies[name] = p
		for _, r := range slices.Concat(p.Ingress, p.Egress) {
			for _, set := range append([]string{r.Peers}, r.Named...) {
				if s := k.lastState.Sets[set]; s != nil && st.Sets[set] == nil {
					st.Sets[set] = s
				}
			}
		}
	}
}

// Decide evaluates the policies for a connection of a local pod. It returns nil if no state has been received.
func (g *Guard) Decide(c netpolicy.Conn) *netpolicy.Decision {
	st := g.snapshotStateToEnforce()
	if st == nil {
		return nil
	}
	d := st.Decide(c)
	return &d
}

func (g *Guard) snapshotStateToEnforce() *netpolicy.State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stateToEnforce()
}

// PoliciesPossible returns false only if the cluster is known to have no policy. A third-party enforcer may have its own
// kinds of policy.
func (g *Guard) PoliciesPossible() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.synced || g.feedErr != nil || g.state.Any || g.cfg.Off || g.cfg.Leave() != ""
}
