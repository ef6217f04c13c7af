package kube

import "github.com/tripod-cluster/tripod/dataplane/netpolicy"

// nodeSubscription is a node's subscription to changes.
type nodeSubscription struct {
	wake     chan struct{}
	setNames map[string]bool // names of the sets in the node's State
}

// Watch returns a channel that signals whenever the node's State may have changed. stop cancels the subscription.
func (x *Index) Watch(node string) (wake <-chan struct{}, stop func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	w := &nodeSubscription{wake: make(chan struct{}, 1), setNames: map[string]bool{}}
	if was := x.watchersByNode[node]; was != nil { // The node reconnected before its old connection timed out.
		close(was.wake)
		w.setNames = was.setNames
	}
	x.watchersByNode[node] = w
	w.wake <- struct{}{}
	return w.wake, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.watchersByNode[node] == w {
			x.subscribeToSets(node, w, nil)
			delete(x.watchersByNode, node)
		}
	}
}

// wakeNodeSubscription wakes a node's watcher, if it has one.
func (x *Index) wakeNodeSubscription(node string) {
	if w := x.watchersByNode[node]; w != nil {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// subscribeToSets records which sets a node's State refers to.
func (x *Index) subscribeToSets(node string, w *nodeSubscription, sets map[string]*netpolicy.Set) {
	for name := range w.setNames {
		if sets[name] == nil {
			delete(w.setNames, name)
			if s := x.sets[name]; s != nil {
				delete(s.subscribedNodes, node)
			}
		}
	}
	for name := range sets {
		w.setNames[name] = true
		x.sets[name].subscribedNodes[node] = true
	}
}

// State returns the current policy state for a node.
func (x *Index) State(node string) *netpolicy.State {
	x.mu.Lock()
	defer x.mu.Unlock()
	st := &netpolicy.State{Any: len(x.policies) > 0, Pods: map[string]*netpolicy.Pod{}, Policies: map[string]*netpolicy.Policy{}, Sets: map[string]*netpolicy.Set{}}
	for _, p := range x.podsByNode[node] {
		nsLabels, known := x.namespaceLabels[p.Namespace]
		if !known && len(x.policies[clusterScopeNamespace]) > 0 {
			continue // The pod waits until its namespace's labels are known, because they determine its policies.
		}
		if p.cachedStateEntry == nil {
			p.matchPolicies(nsLabels, x.policies[clusterScopeNamespace], x.policies[p.Namespace])
		}
		for _, pol := range p.policies {
			if _, ok := st.Policies[pol.name]; ok {
				continue
			}
			st.Policies[pol.name] = pol.rules
			for set := range pol.referencedAddressSets {
				st.Sets[set] = x.currentSet(set)
			}
		}
		st.Pods[p.uidOnNode()] = p.cachedStateEntry
	}
	if w := x.watchersByNode[node]; w != nil {
		x.subscribeToSets(node, w, st.Sets)
	}
	return st
}
