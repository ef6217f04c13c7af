package garbagecollector

import (
	"context"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// postponedWatch is the wait for the first object of a resource.
type postponedWatch struct {
	kind   string
	cancel context.CancelFunc
}

// startOrPostpone watches a resource, at once if it has objects, and otherwise when it gets its first. The caller holds mu.
func (m *monitors) startOrPostpone(ctx context.Context, r resource) error {
	if m.inventory == nil || !m.inventory.IsUnused(r.name) {
		return m.start(ctx, r)
	}
	if m.postponed[r.name] != nil {
		return nil
	}
	waiting, cancel := context.WithCancel(ctx)
	m.postponed[r.name] = &postponedWatch{kind: r.kind.Kind, cancel: cancel}
	m.wg.Go(func() {
		m.inventory.AwaitUse(waiting, r.name)
		m.mu.Lock()
		defer m.mu.Unlock()
		if waiting.Err() != nil {
			return
		}
		if err := m.start(ctx, r); err != nil {
			m.log.Warn("cannot watch a resource; retrying", "resource", r.name.String(), "err", err)
			m.rediscover()
		}
	})
	return nil
}

// stopWaiting ends the wait for a resource's first object, if there is one. The caller holds mu.
func (m *monitors) stopWaiting(name schema.GroupVersionResource) {
	if p := m.postponed[name]; p != nil {
		p.cancel()
		delete(m.postponed, name)
	}
}

// awaitsWatch reports whether a resource that matters to o has got its first object, and has not been listed yet. The
// deletion of an unwatched owner would go unnoticed, and the finalizers of o must wait for dependents of any resource.
func (m *monitors) awaitsWatch(o object) bool {
	matters := func(kind string) bool {
		return o.orphan || o.foreground || slices.ContainsFunc(o.owners, func(ref metav1.OwnerReference) bool { return ref.Kind == kind })
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, p := range m.postponed {
		if matters(p.kind) && !m.inventory.IsUnused(name) {
			return true
		}
	}
	for _, mon := range m.all {
		if mon.wasPostponed && matters(mon.kind) && !mon.synced() && time.Since(mon.started) < syncTimeout {
			return true
		}
	}
	return false
}
