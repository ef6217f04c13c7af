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

	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// everything is the only key: Services are planned together.
const everything = "services"

// Config is what the cluster's configuration says of load balancers.
type Config struct {
	// Addresses are the first pool's; empty: the configuration has none.
	Addresses []pool.Range
	// Reserved are addresses that no Service may get, such as the control plane's own.
	Reserved []netip.Addr
	// Networks are those of the cluster's pods and Services. No pool gives an address of them.
	Networks []netip.Prefix
}

type controller struct {
	client   kubernetes.Interface
	dynamic  dynamic.Interface
	services corelisters.ServiceLister
	nodes    corelisters.NodeLister
	slices   discoverylisters.EndpointSliceLister
	pools    atomic.Pointer[stores] // nil: not known yet
	queue    runtime.Queue
	events   record.EventRecorder
	log      *slog.Logger
	first    []pool.Range
	reserved []netip.Addr
	networks []netip.Prefix

	// written is what was sent for Services, until the cache has it. The worker's own.
	written map[types.UID]write
	states  nodeStates // the worker's own

	mu   sync.Mutex
	said map[types.UID]answer // what was told last of each Service that lacks something
}

// New builds the controller. AddressPools are read and written through custom.
func New(d runtime.Deps, q runtime.Queue, custom dynamic.Interface, cfg Config) (runtime.Controller, error) {
	core, endpoints := d.Informers.Core().V1(), d.Informers.Discovery().V1().EndpointSlices()
	c := &controller{
		client: d.Client, dynamic: custom, services: core.Services().Lister(), nodes: core.Nodes().Lister(), queue: q, events: d.Recorder, log: d.Log,
		first: cfg.Addresses, reserved: cfg.Reserved, networks: cfg.Networks, written: map[types.UID]write{}, said: map[types.UID]answer{},
		slices: endpoints.Lister(),
	}
	balances := func(s *corev1.Service) bool {
		return s.Spec.Type == corev1.ServiceTypeLoadBalancer || signed(s)
	}
	return runtime.Controller{
		Workers:    1,
		Background: []func(context.Context) error{c.watchPools},
		Sources: []runtime.Source{
			runtime.On(core.Services().Informer(), runtime.Handlers[*corev1.Service]{
				Add: func(s *corev1.Service) {
					if balances(s) {
						q.Add(everything)
					}
				},
				Update: func(o, n *corev1.Service) {
					if (balances(o) || balances(n)) && o.ResourceVersion != n.ResourceVersion {
						q.Add(everything)
					}
				},
				Delete: func(s *corev1.Service) {
					c.mu.Lock()
					delete(c.said, s.UID)
					c.mu.Unlock()
					if balances(s) {
						q.Add(everything)
					}
				},
			}),
			runtime.On(core.Nodes().Informer(), runtime.Handlers[*corev1.Node]{ // their addresses are no Service's
				Add: func(*corev1.Node) { q.Add(everything) },
				Update: func(o, n *corev1.Node) {
					if nodeChanged(o, n) {
						q.Add(everything)
					}
				},
				Delete: func(*corev1.Node) { q.Add(everything) },
			}),
			runtime.Each(endpoints.Informer(), func(e *discoveryv1.EndpointSlice) {
				if s, err := c.services.Services(e.Namespace).Get(e.Labels[discoveryv1.LabelServiceName]); err == nil && balances(s) && isLocal(s) {
					q.Add(everything)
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
		return nil // it comes back when they are known
	}
	all, pools := readPools(known, c.networks)
	list, err := c.services.List(labels.Everything())
	if err != nil {
		return err
	}
	nodes, err := c.nodes.List(labels.Everything())
	if err != nil {
		return err
	}
	announcers := announcers{nodes: c.states.update(nodes), pools: pools, peers: readPeers(known.peers.List())}
	taken := others(announcers.nodes, c.reserved)
	objects, ours := map[string]*corev1.Service{}, map[string]*service{}
	var toPlan []*service
	var errs []error
	for _, o := range list {
		o, tried, err := c.latest(ctx, o)
		errs = append(errs, err)
		s := read(o, tried, pools)
		if s == nil {
			errs = append(errs, c.release(ctx, o))
			for _, in := range o.Status.LoadBalancer.Ingress { // somebody else's
				if a, err := netip.ParseAddr(in.IP); err == nil {
					taken[a.Unmap()] = "Service " + o.Namespace + "/" + o.Name
				}
			}
			continue
		}
		objects[s.uid], ours[s.uid] = o, s
		toPlan = append(toPlan, s)
	}
	c.forget(list)
	answers := plan(toPlan, pools, taken)
	for _, s := range toPlan {
		if len(s.tried) == 0 {
			o, a := objects[s.uid], answers[s.uid]
			a.unserved = announcers.explain(a.given, c.endpointNodes(o))
			errs = append(errs, c.give(ctx, o, s, a))
		}
	}
	return errors.Join(append(errs, c.tellPools(ctx, all, ours, answers))...)
}
