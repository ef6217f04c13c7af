package tainteviction

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// settle is what a node has beyond its grace period until what it reported is in its
// taints.
const settle = 10 * time.Second

type controller struct {
	client kubernetes.Interface
	pods   podtable.Lister
	nodes  corelisters.NodeLister
	events record.EventRecorder
	clock  clock.PassiveClock

	judged time.Time // when the state of every node is known anew

	mu  sync.Mutex
	met map[string]*meeting // by the pod's key
}

// meeting is since when this instance knows that a pod is on a node with taints.
type meeting struct {
	pod   types.UID
	since map[seenTaint]time.Time
}

// seenTaint tells a taint from one that was put on again.
type seenTaint struct {
	key, value string
	added      int64
}

// New builds the controller. grace is how long the controller nodelifecycle gives a
// node that is silent.
func New(d runtime.Deps, q runtime.Queue, grace time.Duration) (runtime.Controller, error) {
	core := d.Informers.Core().V1()
	index, err := podindex.New(core.Pods().Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	c := &controller{
		client: d.Client, pods: podtable.NewLister(core.Pods().Informer()), nodes: core.Nodes().Lister(), events: d.Recorder, clock: d.Clock,
		judged: d.Clock.Now().Add(grace + settle), met: map[string]*meeting{},
	}
	onNode := func(n *corev1.Node) {
		for _, p := range index.OnNode(n.Name) {
			q.Add(p.Namespace + "/" + p.Name)
		}
	}
	return runtime.Controller{
		Workers: 8,
		Sources: []runtime.Source{
			runtime.On(podtable.Rows(core.Pods().Informer()), runtime.Handlers[*podtable.Row]{
				Add: func(p *podtable.Row) {
					// If the node or its taint reaches the cache later, the node's event queues the pod.
					if n, err := c.nodes.Get(p.NodeName); err == nil && len(noExecute(n)) > 0 {
						q.Add(p.Namespace + "/" + p.Name)
					}
				},
				Update: func(o, n *podtable.Row) {
					if o.NodeName != n.NodeName || o.Template != n.Template && !equality.Semantic.DeepEqual(o.Template.Spec.Tolerations, n.Template.Spec.Tolerations) {
						q.Add(n.Namespace + "/" + n.Name)
					}
				},
				Delete: func(p *podtable.Row) { q.Add(p.Namespace + "/" + p.Name) },
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: func(n *corev1.Node) {
					if len(noExecute(n)) > 0 {
						onNode(n)
					}
				},
				Update: func(o, n *corev1.Node) {
					if !slices.EqualFunc(noExecute(o), noExecute(n), func(a, b corev1.Taint) bool {
						return a.Key == b.Key && a.Value == b.Value && a.TimeAdded.Equal(b.TimeAdded)
					}) {
						onNode(n)
					}
				},
				Delete: onNode,
			}),
		},
		Reconcile: c.reconcile,
	}, nil
}

func noExecute(n *corev1.Node) []corev1.Taint {
	return slices.DeleteFunc(slices.Clone(n.Spec.Taints), func(t corev1.Taint) bool { return t.Effect != corev1.TaintEffectNoExecute })
}

// meet returns since when the pod is known to meet each of the taints; pod is nil for
// one that is gone. What it meets no longer is forgotten.
func (c *controller) meet(key string, pod *corev1.Pod, taints []corev1.Taint) func(*corev1.Taint) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pod == nil || len(taints) == 0 {
		delete(c.met, key)
		return nil
	}
	now, before := c.clock.Now(), c.met[key]
	m := &meeting{pod: pod.UID, since: make(map[seenTaint]time.Time, len(taints))}
	for i := range taints {
		k := identify(&taints[i])
		m.since[k] = now
		if before == nil || before.pod != pod.UID {
			continue
		}
		if !before.since[k].IsZero() {
			m.since[k] = before.since[k]
		} else if ofState(&taints[i]) {
			// A node that was not ready and then falls silent has one trouble, not two.
			for other, since := range before.since {
				if other.key != k.key && ofState(&corev1.Taint{Key: other.key}) {
					m.since[k] = since
				}
			}
		}
	}
	c.met[key] = m
	return func(t *corev1.Taint) time.Time { return m.since[identify(t)] }
}

func identify(t *corev1.Taint) seenTaint {
	k := seenTaint{key: t.Key, value: t.Value}
	if t.TimeAdded != nil {
		k.added = t.TimeAdded.Unix()
	}
	return k
}

func (c *controller) reconcile(ctx context.Context, key string) (time.Duration, error) {
	namespace, name, err := runtime.SplitKey(key)
	if err != nil {
		return 0, err
	}
	row, err := c.pods.Pods(namespace).Get(name)
	if apierrors.IsNotFound(err) || (err == nil && (row.NodeName == "" || needsNothing(row))) {
		c.meet(key, nil, nil)
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	node, err := c.nodes.Get(row.NodeName)
	if apierrors.IsNotFound(err) {
		c.meet(key, nil, nil)
		return 0, nil // pod garbage collection's
	}
	if err != nil {
		return 0, err
	}
	pod, taints := row.Partial(), noExecute(node)
	met := c.meet(key, pod, taints)
	now := c.clock.Now()
	what, at := judge(pod, taints, met, c.judged, now)
	switch what {
	case wait:
		return at.Sub(now), nil
	case evict:
		return 0, c.evict(ctx, pod)
	}
	return 0, nil
}

// needsNothing reports whether the pod is being deleted, and has ended or is known to be disrupted. Another terminating
// pod still gets the condition, because a Job's failure policy tells a lost node from a failed container by it.
func needsNothing(pod *podtable.Row) bool {
	if pod.DeletionTimestamp == nil {
		return false
	}
	disrupted := podstate.Condition(pod.Template, corev1.DisruptionTarget)
	return pod.Terminal() || disrupted != nil && disrupted.Status == corev1.ConditionTrue
}

func (c *controller) evict(ctx context.Context, pod *corev1.Pod) error {
	if !podstate.Terminal(pod) {
		there, err := runtime.SetPodCondition(ctx, c.client, pod, corev1.PodCondition{
			Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: "DeletionByTaintManager",
			Message: "Taint manager: deleting due to NoExecute taint", LastTransitionTime: metav1.NewTime(c.clock.Now()),
		})
		if err != nil || !there {
			return err // another pod of the name has a key of its own
		}
	}
	if pod.DeletionTimestamp != nil {
		return nil
	}
	c.events.Eventf(pod, corev1.EventTypeNormal, "TaintManagerEviction", "Marking for deletion Pod %s/%s", pod.Namespace, pod.Name)
	err := c.client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("evict pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	return nil
}
