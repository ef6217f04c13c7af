package scheduling

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/internal/kube/listen"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// watch fills the cluster and the queue from the informers and keeps them. stop
// takes the handlers off again.
func (s *Scheduler) watch(ctx context.Context) (stop func(), err error) {
	var undo []func()
	stop = func() {
		// An informer holds this up while it hands out its first list, which a term's end must not wait for.
		go func() {
			for _, f := range undo {
				f()
			}
		}()
	}
	var synced []cache.DoneChecker
	add := func(i cache.SharedIndexInformer, h cache.ResourceEventHandler) error {
		r, err := listen.Add(ctx, i, cache.FilteringResourceEventHandler{FilterFunc: func(any) bool { return ctx.Err() == nil }, Handler: h})
		if err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		undo = append(undo, func() { _ = i.RemoveEventHandler(r) }) // fails only on a foreign handle
		synced = append(synced, r.HasSyncedChecker())
		return nil
	}
	f := s.cfg.Informers
	core, st, apps := f.Core().V1(), f.Storage().V1(), f.Apps().V1()
	// Namespaces come first: pods are matched against their labels.
	err = errors.Join(
		add(core.Namespaces().Informer(), cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { s.setNamespace(o.(*corev1.Namespace)) },
			UpdateFunc: func(_, o any) { s.setNamespace(o.(*corev1.Namespace)) },
			DeleteFunc: func(o any) { s.removeNamespace(deleted[*corev1.Namespace](o)) },
		}),
		add(core.Nodes().Informer(), cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { s.setNode(nil, o.(*corev1.Node)) },
			UpdateFunc: func(old, o any) { s.setNode(old.(*corev1.Node), o.(*corev1.Node)) },
			DeleteFunc: func(o any) { s.removeNode(deleted[*corev1.Node](o)) },
		}),
		add(podtable.Rows(core.Pods().Informer()), cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { s.setPod(nil, o.(*podtable.Row)) },
			UpdateFunc: func(old, o any) { s.setPod(old.(*podtable.Row), o.(*podtable.Row)) },
			DeleteFunc: func(o any) { s.removePod(deleted[*podtable.Row](o)) },
		}))
	err = errors.Join(err, add(core.PersistentVolumeClaims().Informer(), cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { s.claimed(claimKey(o)) },
		UpdateFunc: func(old, o any) {
			if old.(metav1.Object).GetUID() != o.(metav1.Object).GetUID() || !isBound(old) && isBound(o) {
				s.claimed(claimKey(o))
			}
		},
	}), add(core.PersistentVolumes().Informer(), cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { // the claim may be known to be bound before its new volume is known
			if c := o.(*corev1.PersistentVolume).Spec.ClaimRef; c != nil {
				s.claimed(c.Namespace + "/" + c.Name)
			}
		},
	}))
	err = errors.Join(err, add(core.PersistentVolumeClaims().Informer(), s.objects.storageHandler()), add(core.PersistentVolumes().Informer(), s.objects.storageHandler()))
	for _, i := range []cache.SharedIndexInformer{core.PersistentVolumeClaims().Informer(), core.PersistentVolumes().Informer(), st.StorageClasses().Informer(),
		st.CSINodes().Informer(), st.CSIDrivers().Informer(), st.CSIStorageCapacities().Informer(), st.VolumeAttachments().Informer()} {
		err = errors.Join(err, add(i, cache.ResourceEventHandlerFuncs{
			AddFunc:    func(any) { s.storageChanged() },
			UpdateFunc: func(old, o any) { s.storageUpdated(old, o) },
			DeleteFunc: func(any) { s.storageChanged() },
		}))
	}
	err = errors.Join(err, add(core.Services().Informer(), cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) {
			s.prepareSelectorKeys(o)
			s.objectsChanged(0)
		},
		UpdateFunc: func(old, o any) {
			if !maps.Equal(old.(*corev1.Service).Spec.Selector, o.(*corev1.Service).Spec.Selector) {
				s.objectsChanged(0)
			}
		},
		DeleteFunc: func(any) { s.objectsChanged(0) },
	}))
	devices := f.Resource().V1()
	err = errors.Join(err, add(devices.DeviceClasses().Informer(), s.objects.extended),
		add(devices.ResourceClaims().Informer(), cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { s.claimChanged(nil, o.(*resourcev1.ResourceClaim)) },
			UpdateFunc: func(old, o any) { s.claimChanged(old.(*resourcev1.ResourceClaim), o.(*resourcev1.ResourceClaim)) },
			DeleteFunc: func(o any) { s.claimChanged(deleted[*resourcev1.ResourceClaim](o), nil) },
		}))
	for _, i := range []cache.SharedIndexInformer{devices.ResourceSlices().Informer(), devices.DeviceTaintRules().Informer()} {
		err = errors.Join(err, add(i, cache.ResourceEventHandlerFuncs{
			AddFunc: func(any) { s.devicesChanged() }, UpdateFunc: func(any, any) { s.devicesChanged() }, DeleteFunc: func(any) { s.devicesChanged() },
		}))
	}
	for _, i := range []cache.SharedIndexInformer{core.ReplicationControllers().Informer(), apps.ReplicaSets().Informer(), apps.StatefulSets().Informer()} {
		err = errors.Join(err, add(i, cache.ResourceEventHandlerFuncs{
			AddFunc: func(o any) {
				s.prepareSelectorKeys(o)
				s.ownerCame(o.(metav1.Object))
			},
			UpdateFunc: func(old, o any) {
				if old.(metav1.Object).GetUID() != o.(metav1.Object).GetUID() { // replaced under its name
					s.ownerCame(o.(metav1.Object))
				}
			},
		}))
	}
	err = errors.Join(err, add(f.Policy().V1().PodDisruptionBudgets().Informer(), cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { s.budgetsChanged() }, UpdateFunc: func(any, any) { s.budgetsChanged() }, DeleteFunc: func(any) { s.budgetsChanged() },
	}))
	if ctx.Err() != nil {
		return stop, nil
	}
	if err != nil {
		return stop, err
	}
	s.cfg.Informers.Start(ctx.Done())
	cache.WaitFor(ctx, "", synced...) // It fails only when ctx ends.
	return stop, nil
}

func deleted[T any](o any) T {
	if d, ok := o.(cache.DeletedFinalStateUnknown); ok {
		o = d.Obj
	}
	return o.(T)
}

func (s *Scheduler) setNode(old, n *corev1.Node) {
	var ev plugin.Event
	if old == nil {
		ev = plugin.NodeAdded
	} else {
		if !equality.Semantic.DeepEqual(old.Status.Allocatable, n.Status.Allocatable) {
			ev |= plugin.NodeAllocatable
		}
		if !maps.Equal(old.Labels, n.Labels) {
			ev |= plugin.NodeLabels
		}
		if old.Spec.Unschedulable != n.Spec.Unschedulable || !equality.Semantic.DeepEqual(old.Spec.Taints, n.Spec.Taints) {
			ev |= plugin.NodeTaints
		}
		if !slices.Equal(old.Status.DeclaredFeatures, n.Status.DeclaredFeatures) {
			ev |= plugin.NodeFeatures
		}
		if engine.ResizePreemptionDisabled(old) != engine.ResizePreemptionDisabled(n) {
			ev |= plugin.ResizeChanged
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster.SetNode(n)
	s.tell(plugin.Change{Kind: ev, Node: s.cluster.Get(n.Name)})
	if ev != 0 {
		s.requeueNominatedPods(s.cluster.Get(n.Name)) // the node may be of no use to them any more
	}
}

func (s *Scheduler) removeNode(n *corev1.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if gone := s.cluster.Get(n.Name); gone != nil {
		s.requeueNominatedPods(gone) // they may preempt on another node
		for _, p := range slices.Clone(gone.Nominated) {
			s.cluster.Nominate(p, "")
		}
	}
	s.cluster.RemoveNode(n.Name)
	// A domain may have gone with it, which is what spreading looks at.
	s.tell(plugin.Change{Kind: plugin.NodeLabels})
}

func (s *Scheduler) setNamespace(n *corev1.Namespace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.cluster.NamespaceLabels(n.Name); old == nil || !maps.Equal(old, n.Labels) {
		l := labels.Set(n.Labels)
		if l == nil {
			l = labels.Set{}
		}
		s.cluster.SetNamespace(n.Name, l)
		s.tell(plugin.Change{Kind: plugin.NamespaceLabels})
	}
}

func (s *Scheduler) removeNamespace(n *corev1.Namespace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster.RemoveNamespace(n.Name)
}

// ended says whether a pod takes no room any more.
func ended(p *corev1.Pod) bool {
	return p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
}

func (s *Scheduler) setPod(old, p *podtable.Row) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old != nil && old.UID != p.UID { // deleted and made anew between two looks
		s.forgetPod(old)
		old = nil
	}
	s.takePod(p, old)
}

func (s *Scheduler) takePod(p, old *podtable.Row) {
	switch {
	case p.Terminal():
		s.forgetPod(p)
	case p.NodeName != "":
		s.takePlaced(p, old)
		if s.cfg.Profiles.Gates.ResizePreemption {
			s.syncResize(p, old)
		}
	case p.DeletionTimestamp != nil || s.profiles[p.Template.Spec.SchedulerName] == nil:
		s.forgetPending(p)
	case !s.cluster.Counted(p.UID): // else it is assumed, and being bound
		if s.queue.byUID[p.UID] == nil {
			s.metrics.came("active", "PodAdd")
			old = nil
		}
		s.queue.set(s.pendingPod(p), time.Now())
		s.syncNomination(s.queue.byUID[p.UID], old)
		s.kick()
	}
}

func (s *Scheduler) takePlaced(p, old *podtable.Row) {
	q := s.boundPod(p)
	if s.cluster.ReplaceEquivalent(q) {
		return
	}
	before, assumedOn := s.cluster.Lookup(p.UID)
	s.forgetPending(p)
	s.cluster.SetPod(q)
	n := s.cluster.Get(p.NodeName)
	if before == nil || old == nil || old.NodeName == "" {
		s.tell(plugin.Change{Kind: plugin.PodPlaced, Node: n, Pod: q})
		if assumedOn != nil && assumedOn != n { // another client has bound it elsewhere
			s.tell(plugin.Change{Kind: plugin.PodRemoved, Node: assumedOn, Pod: q})
		}
		return
	}
	// A pod that waits may have been refused for the old labels, or want the new ones.
	s.tell(plugin.Change{Kind: plugin.PodRemoved, Node: n, Pod: before})
	if !maps.Equal(old.Labels, p.Labels) {
		s.tell(plugin.Change{Kind: plugin.PodPlaced, Node: n, Pod: q})
	}
}

// longQueue is the number of pending pods from which saving their memory is worth the time.
const longQueue = 256

// pendingPod returns the whole pod. In a long queue, replicas share their equal fields.
func (s *Scheduler) pendingPod(p *podtable.Row) *cluster.Pod {
	pod := p.Pod()
	if s.usesPodTable && len(s.queue.byUID) >= longQueue {
		pod = pod.DeepCopy()             // The row's pod has other readers.
		_, _ = s.interned.Transform(pod) // It works in place and never fails.
	}
	return cluster.NewPod(pod)
}

func (s *Scheduler) boundPod(p *podtable.Row) *cluster.Pod {
	if s.usesPodTable {
		return s.cluster.PodOfRow(p)
	}
	return cluster.NewPod(p.Pod())
}

func (s *Scheduler) removePod(p *podtable.Row) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetPod(p)
}

func (s *Scheduler) forgetPod(p *podtable.Row) {
	s.forgetPending(p)
	if q, n := s.cluster.Lookup(p.UID); q != nil {
		s.cluster.RemovePod(p.UID)
		s.tell(plugin.Change{Kind: plugin.PodRemoved, Node: n, Pod: q})
	}
}

// forgetPending ends the wait of a pod, and what it was promised.
func (s *Scheduler) forgetPending(p *podtable.Row) {
	s.queue.remove(p.UID)
	if name := s.cluster.NominatedOn(p.UID); name != "" {
		s.cluster.Nominate(&cluster.Pod{Pod: p.Partial()}, "")
		if p.NodeName != name { // it will not come: the room is free for others
			s.releaseReservation(name)
		}
	}
}

func (s *Scheduler) storageUpdated(old, o any) {
	a, b := old.(metav1.Object), o.(metav1.Object)
	if a.GetResourceVersion() != b.GetResourceVersion() {
		s.storageChanged()
	}
}

func (s *Scheduler) storageChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tell(plugin.Change{Kind: plugin.StorageChanged})
}

func claimKey(o any) string {
	c := o.(*corev1.PersistentVolumeClaim)
	return c.Namespace + "/" + c.Name
}

func isBound(o any) bool {
	return metav1.HasAnnotation(o.(*corev1.PersistentVolumeClaim).ObjectMeta, volume.AnnBindCompleted)
}

// claimed has the pods tried that wait for a claim.
func (s *Scheduler) claimed(claim string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue.claimed(claim)
	s.kick()
}

// objectsChanged voids what was worked out from Services or device classes, and
// wakes whom that can help.
func (s *Scheduler) objectsChanged(wakes plugin.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.engine.ObjectsChanged()
	s.tell(plugin.Change{Kind: wakes})
}

// claimChanged wakes the pods of the claim, and all that want devices when it has
// given up its own.
func (s *Scheduler) claimChanged(old, c *resourcev1.ResourceClaim) {
	change := plugin.Change{Kind: plugin.ClaimsChanged}
	switch {
	case old != nil && old.Status.Allocation != nil && (c == nil || c.UID != old.UID || !equality.Semantic.DeepEqual(c.Status.Allocation, old.Status.Allocation)):
	case c != nil:
		change.Claim = c.Namespace + "/" + c.Name
	default:
		return // it had nothing
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tell(change)
}

func (s *Scheduler) devicesChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tell(plugin.Change{Kind: plugin.ClaimsChanged})
}

func (s *Scheduler) budgetsChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.budgetsStale = true
}

// refreshBudgets gives the engine the current PodDisruptionBudgets. They change with every pod that they cover, but only
// preemption reads them. The caller holds the lock.
func (s *Scheduler) refreshBudgets() {
	if s.budgetsStale {
		s.budgetsStale = false
		s.engine.SetBudgets(s.objects.Budgets())
	}
}

func (s *Scheduler) ownerCame(o metav1.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.engine.OwnerCame(o.GetUID())
}

// tell wakes whom a change can help; its holder has the lock.
func (s *Scheduler) tell(c plugin.Change) {
	for k := plugin.Event(1); k != 0 && k <= c.Kind; k <<= 1 {
		if c.Kind&k != 0 {
			one := c
			one.Kind = k
			s.queue.happened(one, time.Now())
		}
	}
	if c.Kind != 0 {
		s.kick()
	}
}
