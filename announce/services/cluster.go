package services

import (
	"context"
	"fmt"
	"log/slog"
	"maps"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	coreinformers "k8s.io/client-go/informers/core/v1"
	discoveryinformers "k8s.io/client-go/informers/discovery/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
)

// Cluster is what a node sees of the cluster, and where it tells what it does. The caller starts the informers.
type Cluster struct {
	Services coreinformers.ServiceInformer
	Slices   discoveryinformers.EndpointSliceInformer
	Nodes    coreinformers.NodeInformer
	NodeName string
	Events   record.EventRecorder // nil: none
	Logger   *slog.Logger
}

// bell wakes a loop, once for all that happened while it was at work. It has room for one.
type bell chan struct{}

func (b bell) ring() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// on rings for the changes that concern. What came has no old version, and what went no new one.
func (b bell) on(concerns func(old, new any) bool) cache.ResourceEventHandler {
	changed := func(o, n any) {
		if t, ok := o.(cache.DeletedFinalStateUnknown); ok {
			o = t.Obj
		}
		if concerns(o, n) {
			b.ring()
		}
	}
	return cache.ResourceEventHandlerFuncs{AddFunc: func(o any) { changed(nil, o) }, UpdateFunc: changed, DeleteFunc: func(o any) { changed(o, nil) }}
}

// follow rings for what may move an address, until stop is called. known is closed when the caches are filled.
func (c Cluster) follow(ctx context.Context, wake bell) (known chan struct{}, stop func(), err error) {
	ctx, stop = context.WithCancel(ctx)
	services, endpoints, nodes := c.Services.Informer(), c.Slices.Informer(), c.Nodes.Informer()
	for inf, concerns := range map[cache.SharedIndexInformer]func(old, new any) bool{services: balances, endpoints: c.behind, nodes: moves} {
		reg, err := inf.AddEventHandler(wake.on(concerns))
		if err != nil {
			stop()
			return nil, nil, fmt.Errorf("watch for load balancers' addresses: %w", err)
		}
		context.AfterFunc(ctx, func() { _ = inf.RemoveEventHandler(reg) })
	}
	filled := make(chan struct{})
	go func() {
		if cache.WaitForCacheSync(ctx.Done(), services.HasSynced, endpoints.HasSynced, nodes.HasSynced) {
			close(filled)
		}
	}()
	return filled, stop, nil
}

// balances tells whether a change of a Service may concern load balancers.
func balances(o, n any) bool {
	for _, x := range []any{o, n} {
		if s, ok := x.(*corev1.Service); ok && s.Spec.Type == corev1.ServiceTypeLoadBalancer {
			return true
		}
	}
	return false
}

// behind tells whether a change of endpoints may move an address.
func (c Cluster) behind(o, n any) bool {
	for _, x := range []any{o, n} {
		e, ok := x.(*discoveryv1.EndpointSlice)
		if !ok {
			continue
		}
		s, err := c.Services.Lister().Services(e.Namespace).Get(e.Labels[discoveryv1.LabelServiceName])
		if err == nil && balances(s, nil) && s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
			return true
		}
	}
	return false
}

// moves tells apart what may move an address from what nodes say of themselves all the time.
func moves(o, n any) bool {
	a, ok1 := o.(*corev1.Node)
	b, ok2 := n.(*corev1.Node)
	return !ok1 || !ok2 || see(a, true) != see(b, true) || !maps.Equal(a.Labels, b.Labels) || reportChanged(a, b)
}

// slicesOf finds the endpoints of Services. It goes through them all once, and only if it is asked.
func (c Cluster) slicesOf() func(*corev1.Service) []*discoveryv1.EndpointSlice {
	var of map[string][]*discoveryv1.EndpointSlice
	return func(s *corev1.Service) []*discoveryv1.EndpointSlice {
		if of == nil {
			of = map[string][]*discoveryv1.EndpointSlice{}
			all, _ := c.Slices.Lister().List(labels.Everything()) // a cache has no errors
			for _, e := range all {
				key := e.Namespace + "/" + e.Labels[discoveryv1.LabelServiceName]
				of[key] = append(of[key], e)
			}
		}
		return of[s.Namespace+"/"+s.Name]
	}
}

func (c Cluster) say(of apiruntime.Object, kind, reason, message string) {
	if c.Events != nil {
		c.Events.Event(of, kind, reason, message)
	}
}
