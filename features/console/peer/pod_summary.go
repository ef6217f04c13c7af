package peer

import (
	"context"
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// podSummary is what the pages need to know about all pods. It is immutable.
type podSummary struct {
	countByNode map[string]int
	// standalone has the pods that belong to none of the listed controllers, in the order of compareWorkloads.
	standalone []*workload
}

// podTracker keeps a podSummary current from an informer's events, because a pass over all pods is too costly for every
// second. It starts at its first use, and then follows the informer for the life of the process.
type podTracker struct {
	startMu      sync.Mutex
	registration cache.ResourceEventHandlerRegistration

	mu          sync.Mutex
	countByNode map[string]int
	standalone  map[types.NamespacedName]*workload
	// sorted has the values of standalone, or is nil if they have changed.
	sorted []*workload
}

func newPodTracker() *podTracker {
	return &podTracker{countByNode: map[string]int{}, standalone: map[types.NamespacedName]*workload{}}
}

// follow returns when the tracker has seen the pods that existed at its start. All calls must pass the same informer.
func (t *podTracker) follow(ctx context.Context, pods cache.SharedIndexInformer) (err error) {
	t.startMu.Lock()
	defer t.startMu.Unlock()
	if t.registration == nil {
		t.registration, err = podtable.Rows(pods).AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(pod any) { t.replace(nil, rowOf(pod)) },
			UpdateFunc: func(before, after any) { t.replace(rowOf(before), rowOf(after)) },
			DeleteFunc: func(pod any) { t.replace(rowOf(pod), nil) },
		})
		if err != nil {
			return err
		}
	}
	select {
	case <-t.registration.HasSyncedChecker().Done():
		return nil
	case <-ctx.Done():
		return errNotSynced
	}
}

func rowOf(item any) *podtable.Row {
	if deleted, ok := item.(cache.DeletedFinalStateUnknown); ok {
		item = deleted.Obj
	}
	row, _ := item.(*podtable.Row)
	return row
}

// replace records a change of a pod. Either version can be nil.
func (t *podTracker) replace(before, after *podtable.Row) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if before != nil {
		t.count(before, -1)
		if key := nameOf(before); t.standalone[key] != nil {
			delete(t.standalone, key)
			t.sorted = nil
		}
	}
	if after != nil {
		t.count(after, 1)
		if !hasListedController(after) {
			t.standalone[nameOf(after)], t.sorted = podAsWorkload(after), nil
		}
	}
}

func nameOf(pod *podtable.Row) types.NamespacedName {
	return types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name}
}

func (t *podTracker) count(pod *podtable.Row, change int) {
	if pod.Terminal() {
		return
	}
	if t.countByNode[pod.NodeName] += change; t.countByNode[pod.NodeName] == 0 {
		delete(t.countByNode, pod.NodeName)
	}
}

func (t *podTracker) summary() podSummary {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sorted == nil {
		t.sorted = slices.SortedFunc(maps.Values(t.standalone), compareWorkloads)
	}
	return podSummary{countByNode: maps.Clone(t.countByNode), standalone: t.sorted}
}
