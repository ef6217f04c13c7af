package kube

import "github.com/tripod-cluster/tripod/netpolicy"

// watcher is a node that is told what changes.
type watcher struct {
	wake chan struct{}
	uses map[string]bool // sets
}

// Watch returns a channel that has a value whenever State may say something else for the node. stop ends it.
func (x *Index) Watch(node string) (wake <-chan struct{}, stop func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	w := &watcher{wake: make(chan struct{}, 1), uses: map[string]bool{}}
	if was := x.watchers[node]; was != nil { // a node that came back before its old connection was given up
		close(was.wake)
		w.uses = was.uses
	}
	x.watchers[node] = w
	w.wake <- struct{}{}
	return w.wake, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.watchers[node] == w {
			x.use(node, w, nil)
			delete(x.watchers, node)
		}
	}
}

// touch wakes a node.
func (x *Index) touch(node string) {
	if w := x.watchers[node]; w != nil {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// use notes the sets that a node's State refers to.
func (x *Index) use(node string, w *watcher, sets map[string]*netpolicy.Set) {
	for name := range w.uses {
		if sets[name] == nil {
			delete(w.uses, name)
			if s := x.sets[name]; s != nil {
				delete(s.watchers, node)
			}
		}
	}
	for name := range sets {
		w.uses[name] = true
		x.sets[name].watchers[node] = true
	}
}

// State is what a node must know.
func (x *Index) State(node string) *netpolicy.State {
	x.mu.Lock()
	defer x.mu.Unlock()
	st := &netpolicy.State{Any: len(x.policies) > 0, Pods: map[string]*netpolicy.Pod{}, Policies: map[string]*netpolicy.Policy{}, Sets: map[string]*netpolicy.Set{}}
	for _, p := range x.onNode[node] {
		nsLabels, known := x.namespaces[p.namespace]
		if !known && len(x.policies[clusterWide]) > 0 {
			continue // which of them are about it depends on its namespace's labels: it waits
		}
		if p.record == nil {
			p.judge(nsLabels, x.policies[clusterWide], x.policies[p.namespace])
		}
		for _, pol := range p.policies {
			if _, ok := st.Policies[pol.name]; ok {
				continue
			}
			st.Policies[pol.name] = pol.rules
			for set := range pol.sets {
				st.Sets[set] = x.members(set)
			}
		}
		st.Pods[p.uid] = p.record
	}
	if w := x.watchers[node]; w != nil {
		x.use(node, w, st.Sets)
	}
	return st
}
