package endpointslice

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/record"
	library "k8s.io/endpointslice"
	"k8s.io/endpointslice/topologycache"
	endpointsliceutil "k8s.io/endpointslice/util"
	"k8s.io/klog/v2"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	// managedBy is the value of the label endpointslice.kubernetes.io/managed-by,
	// the one that other software knows.
	managedBy = "endpointslice-controller.k8s.io"
	// maxPerSlice and settle are upstream's values.
	maxPerSlice = 100
	settle      = time.Second
	// topologyKey is the queue key for "nodes have changed"; no Service has it.
	topologyKey = "nodes"
)

type controller struct {
	services   corelisters.ServiceLister
	pods       cacheindex.Labels[*podtable.Row]
	podsByNode cacheindex.Index[*podtable.Row]
	selectors  cacheindex.Selectors[*corev1.Service]
	nodes      corelisters.NodeLister
	slices     cacheindex.Index[*discoveryv1.EndpointSlice]
	events     record.EventRecorder
	reconciler *library.Reconciler
	tracker    *endpointsliceutil.EndpointSliceTracker
	triggers   *endpointsliceutil.TriggerTimeTracker
	topology   *topologycache.TopologyCache
	queue      runtime.Queue
}

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue) (runtime.Controller, error) {
	core, discovery := d.Informers.Core().V1(), d.Informers.Discovery().V1()
	c := &controller{
		services: core.Services().Lister(), nodes: core.Nodes().Lister(),
		events:   d.Recorder,
		tracker:  endpointsliceutil.NewEndpointSliceTracker(),
		triggers: endpointsliceutil.NewTriggerTimeTracker(),
		topology: topologycache.NewTopologyCache(),
		queue:    q,
	}
	c.reconciler = library.NewReconciler(d.Client, c.nodes, maxPerSlice, c.tracker, c.topology, d.Recorder, managedBy,
		library.WithPreferSameTrafficDistributionEnabled(true))
	var err error
	if c.pods, err = cacheindex.ByLabel[*podtable.Row](podtable.Rows(core.Pods().Informer())); err != nil {
		return runtime.Controller{}, err
	}
	if c.podsByNode, err = cacheindex.RowsByNode(core.Pods().Informer()); err != nil {
		return runtime.Controller{}, err
	}
	if c.selectors, err = cacheindex.ServicesBySelector(core.Services().Informer()); err != nil {
		return runtime.Controller{}, err
	}
	if c.slices, err = cacheindex.SlicesByService(discovery.EndpointSlices().Informer()); err != nil {
		return runtime.Controller{}, err
	}
	return runtime.Controller{
		Sources: []runtime.Source{
			runtime.Own(q, core.Services().Informer()),
			runtime.On(podtable.Rows(core.Pods().Informer()), runtime.Handlers[*podtable.Row]{
				Add: func(p *podtable.Row) { c.podChanged(endpointsliceutil.GetPodUpdateProjectionKey(nil, p.Partial())) },
				Update: func(o, n *podtable.Row) {
					c.podChanged(endpointsliceutil.GetPodUpdateProjectionKey(o.Partial(), n.Partial()))
				},
				Delete: func(p *podtable.Row) { c.podChanged(endpointsliceutil.GetPodUpdateProjectionKey(p.Partial(), nil)) },
			}).SkipInitialList(),
			runtime.On(discovery.EndpointSlices().Informer(), runtime.Handlers[*discoveryv1.EndpointSlice]{
				Add: c.sliceAdded, Update: c.sliceUpdated, Delete: c.sliceDeleted,
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: func(*corev1.Node) { q.Add(topologyKey) },
				Update: func(o, n *corev1.Node) {
					if kubenode.IsReady(o) != kubenode.IsReady(n) || o.Labels[corev1.LabelTopologyZone] != n.Labels[corev1.LabelTopologyZone] {
						q.Add(topologyKey)
					}
				},
				Delete: func(*corev1.Node) { q.Add(topologyKey) },
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{
				Add: c.queueServicesOnNode, Delete: c.queueServicesOnNode,
			}).SkipInitialList(),
		},
		Reconcile: c.reconcile,
	}, nil
}

// podChanged queues the Services that select the pod, or did. key is nil when
// the change means nothing to any.
func (c *controller) podChanged(key *endpointsliceutil.PodProjectionKey) {
	if key == nil {
		return
	}
	for _, s := range c.selectors.Affected(key.Namespace, key.OldLabels, key.Labels, key.PodChanged) {
		c.queue.Add(s.Namespace + "/" + s.Name)
	}
}

// queueServicesOnNode queues the Services of a node's pods, which are endpoints only while the Node exists. Other nodes
// drop their routes to a deleted Node and stop monitoring it at once, long before its pods are garbage collected.
func (c *controller) queueServicesOnNode(n *corev1.Node) {
	for _, p := range c.podsByNode.Get(n.Name) {
		c.podChanged(endpointsliceutil.GetPodUpdateProjectionKey(nil, p.Partial()))
	}
}

func (c *controller) sliceAdded(s *discoveryv1.EndpointSlice) {
	if c.reconciler.ManagedByController(s) && c.tracker.ShouldSync(s) {
		c.sliceChanged(s)
	}
}

func (c *controller) sliceUpdated(o, n *discoveryv1.EndpointSlice) {
	if o.Labels[discoveryv1.LabelServiceName] != n.Labels[discoveryv1.LabelServiceName] {
		c.sliceChanged(o)
		c.sliceChanged(n)
		return
	}
	if c.reconciler.ManagedByChanged(o, n) || (c.reconciler.ManagedByController(n) && c.tracker.ShouldSync(n)) {
		c.sliceChanged(n)
	}
}

func (c *controller) sliceDeleted(s *discoveryv1.EndpointSlice) {
	if c.reconciler.ManagedByController(s) && c.tracker.Has(s) && !c.tracker.HandleDeletion(s) {
		c.sliceChanged(s) // deleted by somebody else
	}
}

func (c *controller) sliceChanged(s *discoveryv1.EndpointSlice) {
	if key, err := library.ServiceControllerKey(s); err == nil {
		c.queue.AddAfter(key, settle)
	}
}

func (c *controller) reconcile(ctx context.Context, key string) (time.Duration, error) {
	if key == topologyKey {
		return 0, c.nodesChanged()
	}
	namespace, name, err := runtime.SplitKey(key)
	if err != nil {
		return 0, err
	}
	svc, err := c.services.Services(namespace).Get(name)
	if apierrors.IsNotFound(err) {
		// The garbage collector deletes the slices, which the Service owns.
		c.triggers.DeleteService(namespace, name)
		c.reconciler.DeleteService(namespace, name)
		c.tracker.DeleteService(namespace, name)
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if svc.Spec.Type == corev1.ServiceTypeExternalName || svc.Spec.Selector == nil || svc.DeletionTimestamp != nil {
		return 0, nil
	}
	pods := podindex.Partial(c.pods.List(namespace, labels.SelectorFromSet(svc.Spec.Selector)))
	existing := slices.DeleteFunc(c.slices.Get(key), func(s *discoveryv1.EndpointSlice) bool {
		return s.Labels[discoveryv1.LabelManagedBy] != managedBy || s.DeletionTimestamp != nil
	})
	if c.tracker.StaleSlices(svc, existing) {
		return 0, runtime.Silent(fmt.Errorf("the EndpointSlice cache is stale for service %s", key))
	}
	trigger := c.triggers.ComputeEndpointLastChangeTriggerTime(namespace, svc, pods)
	// The library writes without our context; what bounds it is the deadline of
	// the client's own requests, and the tracker and resource versions make a
	// late write fail.
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if err := c.reconciler.Reconcile(klog.FromContext(ctx), svc, pods, existing, trigger); err != nil {
		if runtime.NamespaceEnding(err) {
			return 0, nil
		}
		if !apierrors.IsConflict(err) {
			c.events.Eventf(svc, corev1.EventTypeWarning, "FailedToUpdateEndpointSlices", "Error updating Endpoint Slices for Service %s/%s: %v", namespace, name, err)
		}
		return 0, fmt.Errorf("update endpoint slices of service %s: %w", key, err)
	}
	return 0, nil
}

// nodesChanged renews what is known of zones and queues the Services whose
// topology hints no longer fit.
func (c *controller) nodesChanged() error {
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return err
	}
	c.topology.SetNodes(klog.Background(), nodes)
	for _, service := range c.topology.GetOverloadedServices() {
		c.queue.Add(service)
	}
	return nil
}
