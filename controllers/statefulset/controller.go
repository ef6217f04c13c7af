package statefulset

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	appslisters "k8s.io/client-go/listers/apps/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/controllers/internal/podbackoff"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/controllers/runtime/revision"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

var kind = appsv1.SchemeGroupVersion.WithKind("StatefulSet")

type controller struct {
	client   kubernetes.Interface
	sets     appslisters.StatefulSetLister
	claims   corelisters.PersistentVolumeClaimLister
	pods     podindex.Index
	history  revision.History
	writer   runtime.PodWriter
	inFlight *runtime.Expectations
	backoff  *podbackoff.Tracker
	events   record.EventRecorder
	ran      *elapsed.Record
	clock    clock.PassiveClock

	ownedClaims runtime.Index[*corev1.PersistentVolumeClaim] // by the UID of their controller
}

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue) (runtime.Controller, error) {
	apps, core := d.Informers.Apps().V1(), d.Informers.Core().V1()
	index, err := podindex.New(core.Pods().Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	ownedClaims, err := runtime.NewIndex(core.PersistentVolumeClaims().Informer(), "controller", func(claim *corev1.PersistentVolumeClaim) []string {
		if ref := metav1.GetControllerOf(claim); ref != nil {
			return []string{string(ref.UID)}
		}
		return nil
	})
	if err != nil {
		return runtime.Controller{}, err
	}
	inFlight := runtime.NewExpectations(d.Clock.Now)
	revisions, err := cacheindex.ByOwner[*appsv1.ControllerRevision](apps.ControllerRevisions().Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	c := &controller{
		client: d.Client, sets: apps.StatefulSets().Lister(), claims: core.PersistentVolumeClaims().Lister(), pods: index,
		history:  revision.History{Client: d.Client, ByOwner: revisions, Kind: kind},
		writer:   runtime.PodWriter{Client: d.Client, Events: d.Recorder, InFlight: inFlight},
		inFlight: inFlight, events: d.Recorder, ran: d.Elapsed, ownedClaims: ownedClaims,
		backoff: podbackoff.New(d.Clock, d.Recorder), clock: d.Clock,
	}
	pods := runtime.PodEvents{
		Queue: q, Kind: kind.GroupKind(), InFlight: inFlight,
		Owner: func(namespace, name string) (metav1.Object, error) {
			return c.sets.StatefulSets(namespace).Get(name)
		},
		Adopters: func(pod *corev1.Pod) []metav1.Object { return runtime.Objects(c.sets.GetPodStatefulSets(pod)) },
	}
	return runtime.Controller{
		Sources: []runtime.Source{
			runtime.OwnWithExpectations[*appsv1.StatefulSet](q, apps.StatefulSets().Informer(), inFlight),
			pods.Source(core.Pods().Informer()),
			runtime.Each(apps.ControllerRevisions().Informer(), func(r *appsv1.ControllerRevision) {
				if key, _, ok := runtime.ControllerKey(r, kind.GroupKind()); ok {
					q.Add(key)
				}
			}),
		},
		Synced:    []cache.InformerSynced{core.PersistentVolumeClaims().Informer().HasSynced},
		Reconcile: c.reconcile,
		Explain:   c.explain,
	}, nil
}

func (c *controller) reconcile(ctx context.Context, key string) (time.Duration, error) {
	namespace, name, err := runtime.SplitKey(key)
	if err != nil {
		return 0, err
	}
	set, err := c.sets.StatefulSets(namespace).Get(name)
	if apierrors.IsNotFound(err) {
		c.inFlight.Forget(key)
		c.backoff.Forget(key)
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	selector, err := metav1.LabelSelectorAsSelector(set.Spec.Selector)
	if err != nil {
		return 0, fmt.Errorf("selector of stateful set %s: %w", key, err)
	}
	// Asked before the cache is read: what is satisfied now is in it.
	settled := c.inFlight.Satisfied(key)
	rows, err := c.claim(ctx, set, selector)
	if err != nil {
		return 0, err
	}
	update, revisions, err := c.revisions(ctx, set, selector)
	if err != nil {
		return 0, err
	}
	current := update
	if i := slices.IndexFunc(revisions, func(r *appsv1.ControllerRevision) bool { return r.Name == set.Status.CurrentRevision }); i >= 0 {
		current = revisions[i]
	}
	pods := podsForPlan(rows, update.Name)
	s := observe(set, current.Name, update.Name, pods, c.ran.Lasted)
	var again, delay time.Duration
	s.delayed, delay = c.backoff.Observe(key, set, set, rows)
	var manageErr error
	if settled && set.DeletionTimestamp == nil {
		again, manageErr = c.manage(ctx, key, s, current, update)
	}
	next, after := s.status()
	s.setRecreateProgress(&next, c.clock.Now())
	if !equality.Semantic.DeepEqual(set.Status, next) {
		updated := set.DeepCopy()
		updated.Status = next
		if _, err := c.client.AppsV1().StatefulSets(namespace).UpdateStatus(ctx, updated, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return 0, errors.Join(manageErr, fmt.Errorf("update status of stateful set %s: %w", key, err))
		}
	}
	if manageErr == nil && set.DeletionTimestamp == nil {
		manageErr = c.history.Delete(ctx, surplus(set, revisions, s, pods))
	}
	for _, wait := range []time.Duration{again, delay} {
		if wait > 0 && (after == 0 || wait < after) {
			after = wait
		}
	}
	return after, manageErr
}

// podsForPlan returns partial pods, except for those that are outdated and not ready. The state of their containers
// decides whether an update waits for them.
func podsForPlan(rows []*podtable.Row, updateRevision string) []*corev1.Pod {
	return podtable.ToPods(rows, func(row *podtable.Row) *corev1.Pod {
		if pod := row.Partial(); row.Ready() || revisionOf(pod) == updateRevision {
			return pod
		}
		return row.Pod()
	})
}

func (c *controller) fresh(set *appsv1.StatefulSet) func(context.Context) (metav1.Object, error) {
	return func(ctx context.Context) (metav1.Object, error) {
		return c.client.AppsV1().StatefulSets(set.Namespace).Get(ctx, set.Name, metav1.GetOptions{})
	}
}

// claim returns the pods of the set, adopting and releasing where that is due.
// Pods whose names are not of the set are none of its.
func (c *controller) claim(ctx context.Context, set *appsv1.StatefulSet, selector labels.Selector) ([]*podtable.Row, error) {
	candidates := slices.DeleteFunc(c.pods.Claimable(set), func(p *podtable.Row) bool { return !isOfSet(set, p.Name) })
	return runtime.Dependents(ctx, &runtime.Claim{
		Owner: set, Kind: kind, Selector: selector, Fresh: c.fresh(set), Patch: runtime.PatchPods(c.client, set.Namespace),
	}, candidates)
}

// revisions returns the revision of the current template, and all of them.
func (c *controller) revisions(ctx context.Context, set *appsv1.StatefulSet, selector labels.Selector) (*appsv1.ControllerRevision, []*appsv1.ControllerRevision, error) {
	if set.DeletionTimestamp != nil {
		// The garbage collector deletes the revisions, and would delete a new one at once. Only the status needs their names.
		update := &appsv1.ControllerRevision{Name: set.Status.UpdateRevision}
		return update, []*appsv1.ControllerRevision{{Name: set.Status.CurrentRevision}, update}, nil
	}
	all, err := c.history.List(ctx, set, selector, c.fresh(set))
	if err != nil {
		return nil, nil, err
	}
	return c.history.SyncCountingCollisions(ctx, set, &set.Spec.Template, all, set.Status.CollisionCount, func(count int32) error {
		next := set.DeepCopy()
		next.Status.CollisionCount = &count
		_, err := c.client.AppsV1().StatefulSets(set.Namespace).UpdateStatus(ctx, next, metav1.UpdateOptions{})
		return err
	})
}

// surplus returns the revisions that neither a pod nor the update has, beyond
// the history limit.
func surplus(set *appsv1.StatefulSet, revisions []*appsv1.ControllerRevision, s state, pods []*corev1.Pod) []*appsv1.ControllerRevision {
	return revision.Surplus(revisions, func(r *appsv1.ControllerRevision) bool {
		return r.Name == s.current || r.Name == s.update ||
			slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return revisionOf(p) == r.Name })
	}, set.Spec.RevisionHistoryLimit)
}

// manage does what the plan says. It returns when to look again, 0 for never.
func (c *controller) manage(ctx context.Context, key string, s state, current, update *appsv1.ControllerRevision) (time.Duration, error) {
	p := s.decide()
	var again time.Duration
	var errs []error
	for _, n := range s.replicas {
		if err := c.keep(ctx, s.set, n); err != nil {
			errs = append(errs, err)
		}
	}
	var create []*corev1.Pod
	for _, n := range p.create {
		from := update
		if n.revision == current.Name {
			from = current
		}
		template, err := revision.Template(from)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		ready, err := c.prepareClaims(ctx, s.set, n.ordinal)
		switch {
		case err != nil:
			c.events.Eventf(s.set, corev1.EventTypeWarning, "FailedCreate", "create Claim for Pod %s in StatefulSet %s failed error: %v", podName(s.set, n.ordinal), s.set.Name, err)
			errs = append(errs, err)
		case !ready:
			again = claimWait
		default:
			create = append(create, newPod(s.set, template, n.revision, n.ordinal))
		}
	}
	if _, err := c.writer.Create(ctx, key, s.set, create); err != nil {
		errs = append(errs, err)
	}
	// Every surplus pod owns its claims at once: it may be evicted before its turn comes.
	gone := p.delete
	for _, n := range s.condemned {
		if err := c.ownClaims(ctx, s.set, n, true); err != nil {
			errs = append(errs, err)
		} else if slices.Contains(p.condemn, n) {
			gone = append(gone, n.pod)
		}
	}
	errs = append(errs, c.retainClaims(ctx, s.set))
	if err := c.writer.Delete(ctx, key, s.set, gone); err != nil {
		errs = append(errs, err)
	}
	return again, errors.Join(errs...)
}
