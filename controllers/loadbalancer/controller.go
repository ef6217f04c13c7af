package loadbalancer

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// queueKey is the only queue key, because all Services are planned together.
const queueKey = "services"

// Config holds the load balancer settings of the cluster's configuration.
type Config struct {
	// Reserved are addresses that no Service may get, such as the control plane's own.
	Reserved []netip.Addr
	// Networks are the cluster's pod and Service CIDRs. Addresses in them are never assigned.
	Networks []netip.Prefix
}

type controller struct {
	client        kubernetes.Interface
	dynamic       dynamic.Interface
	services      corelisters.ServiceLister
	nodes         corelisters.NodeLister
	slices        discoverylisters.EndpointSliceLister
	pools         atomic.Pointer[informerStores] // nil until the caches have synced
	queue         runtime.Queue
	events        record.EventRecorder
	log           *slog.Logger
	reservedAddrs []netip.Addr
	clusterCIDRs  []netip.Prefix

	// uncachedWrites tracks the writes to Services that the cache does not show yet. Only the worker accesses it.
	uncachedWrites map[types.UID]writeState
	nodeReports    nodeReportCache // only the worker accesses it

	mu               sync.Mutex
	reportedProblems map[types.UID]allocation // the last reported allocation of each Service that has a problem
}

// New builds the controller. It reads and writes AddressPools through the dynamic client custom.
func New(d runtime.Deps, q runtime.Queue, custom dynamic.Interface, cfg Config) (runtime.Controller, error) {
	core, endpoints := d.Informers.Core().V1(), d.Informers.Discovery().V1().EndpointSlices()
	c := &controller{
		client: d.Client, dynamic: custom, services: core.Services().Lister(), nodes: core.Nodes().Lister(), queue: q, events: d.Recorder, log: d.Log,
		reservedAddrs: cfg.Reserved, clusterCIDRs: cfg.Networks, uncachedWrites: map[types.UID]writeState{}, reportedProblems: map[types.UID]allocation{},
		slices: endpoints.Lister(),
	}
	isRelevant := func(s *corev1.Service) bool {
		return s.Spec.Type == corev1.ServiceTypeLoadBalancer || isManaged(s)
	}
	return runtime.Controller{
		Workers:    1,
		Background: []func(context.Context) error{c.watchPools},
		Sources: []runtime.Source{
			runtime.On(core.Services().Informer(), runtime.Handlers[*corev1.Service]{
				Add: func(s *corev1.Service) {
					if isRelevant(s) {
						q.Add(queueKey)
					}
				},
				Update: func(o, n *corev1.Service) {
					if (isRelevant(o) || isRelevant(n)) && o.ResourceVersion != n.ResourceVersion {
						q.Add(queueKey)
					}
				},
				Delete: func(s *corev1.Service) {
					c.mu.Lock()
					delete(c.reportedProblems, s.UID)
					c.mu.Unlock()
					if isRelevant(s) {
						q.Add(queueKey)
					}
				},
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{ // node addresses must not be assigned to Services
				Add: func(*corev1.Node) { q.Add(queueKey) },
				Update: func(o, n *corev1.Node) {
					if nodeChanged(o, n) {
						q.Add(queueKey)
					}
				},
				Delete: func(*corev1.Node) { q.Add(queueKey) },
			}),
			runtime.Each(endpoints.Informer(), func(e *discoveryv1.EndpointSlice) {
				if s, err := c.services.Services(e.Namespace).Get(e.Labels[discoveryv1.LabelServiceName]); err == nil && isRelevant(s) && hasLocalTrafficPolicy(s) {
					q.Add(queueKey)
				}
			}),
		},
		Reconcile: func(ctx context.Context, _ string) (time.Duration, error) { return 0, c.reconcile(ctx) },
		Explain:   c.explain,
	}, nil
}

func (c *controller) reconcile(ctx context.Context) error {
	known := c.pools.Load()
	if known == nil {
		return nil // watchPools requeues once the caches have synced
	}
	all, pools := readPools(known, c.clusterCIDRs)
	list, err := c.services.List(labels.Everything())
	if err != nil {
		return err
	}
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return err
	}
	announcers := announcers{nodes: c.nodeReports.update(nodes), pools: pools, peers: parseBGPPeers(known.peers.List())}
	taken := hostAddresses(announcers.nodes, c.reservedAddrs)
	objects, ours := map[string]*corev1.Service{}, map[string]*service{}
	var toPlan []*service
	var errs []error
	for _, o := range list {
		o, unconfirmed, err := c.latestService(ctx, o)
		errs = append(errs, err)
		s := readService(o, unconfirmed, pools)
		if s == nil {
			errs = append(errs, c.stopManagingService(ctx, o))
			for _, in := range o.Status.LoadBalancer.Ingress { // assigned by another load balancer
				if a, err := netip.ParseAddr(in.IP); err == nil {
					taken[a.Unmap()] = "Service " + o.Namespace + "/" + o.Name
				}
			}
			continue
		}
		objects[s.uid], ours[s.uid] = o, s
		toPlan = append(toPlan, s)
	}
	c.forgetDeletedServices(list)
	allocations := planAllocations(toPlan, pools, taken)
	for _, s := range toPlan {
		if len(s.unconfirmedAddrs) == 0 {
			o, a := objects[s.uid], allocations[s.uid]
			a.announceProblem = announcers.explainUnannouncedAddresses(a.addresses, c.endpointNodes(o))
			errs = append(errs, c.applyAllocation(ctx, o, s, a))
		}
	}
	return errors.Join(append(errs, c.updatePoolStatuses(ctx, all, ours, allocations))...)
}
