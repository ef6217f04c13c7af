package kube

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
)

// localNodeZone returns the node's topology.kubernetes.io/zone label, or "" if it is unknown.
func (w *watcher) localNodeZone() string {
	if w.cfg.Nodes == nil {
		return ""
	}
	n, err := w.cfg.Nodes.Lister().Get(w.cfg.NodeName)
	if err != nil {
		return ""
	}
	return n.Labels[corev1.LabelTopologyZone]
}

// watchZone requeues every Service when the node's zone changes.
func (w *watcher) watchZone() (stop func(), err error) {
	zoneOf := func(o any) (zone string, isLocal bool) {
		n, ok := unwrap(o).(*corev1.Node)
		if !ok || n.Name != w.cfg.NodeName {
			return "", false
		}
		return n.Labels[corev1.LabelTopologyZone], true
	}
	requeueAll := func() {
		for _, o := range w.svcs.GetStore().List() {
			w.touch(serviceKey(o))
		}
	}
	informer := w.cfg.Nodes.Informer()
	reg, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) {
			if zone, isLocal := zoneOf(o); isLocal && zone != "" {
				requeueAll()
			}
		},
		UpdateFunc: func(old, o any) {
			oldZone, _ := zoneOf(old)
			if newZone, isLocal := zoneOf(o); isLocal && newZone != oldZone {
				requeueAll()
			}
		},
		DeleteFunc: func(o any) {
			if oldZone, isLocal := zoneOf(o); isLocal && oldZone != "" {
				requeueAll()
			}
		},
	})
	return func() { _ = informer.RemoveEventHandler(reg) }, err
}
