package kube

import discoveryv1 "k8s.io/api/discovery/v1"

// syncUnreachableNodes refreshes the set of unreachable nodes, and requeues the Services with endpoints on a node whose
// reachability changed.
func (w *watcher) syncUnreachableNodes() {
	if w.cfg.Hosts == nil {
		return
	}
	unreachable, changed := map[string]bool{}, map[string]bool{}
	for _, n := range w.cfg.Hosts.Silent() {
		unreachable[n] = true
		if !w.silent[n] {
			changed[n] = true
		}
	}
	for n := range w.silent {
		if !unreachable[n] {
			changed[n] = true
		}
	}
	w.silent = unreachable
	if len(changed) == 0 {
		return
	}
	for _, o := range w.eps.GetStore().List() {
		for _, e := range o.(*discoveryv1.EndpointSlice).Endpoints {
			if changed[deref(e.NodeName, "")] {
				w.touch(sliceKey(o))
				break
			}
		}
	}
}
