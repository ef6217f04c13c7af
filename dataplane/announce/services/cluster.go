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

// Cluster holds the informers, event recorder and logger of a node. The caller starts the informers.
type Cluster struct {
	Services coreinformers.ServiceInformer
	Slices   discoveryinformers.EndpointSliceInformer
	Nodes    coreinformers.NodeInformer
	NodeName string
	Events   record.EventRecorder // optional
	Logger   *slog.Logger
}

// trigger wakes a loop. It has a buffer of one, so notifications that arrive while the loop is busy are coalesced.
type trigger chan struct{}

func (b trigger) notify() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// informerHandler returns an informer handler that notifies for relevant changes. old is nil for an addition and new for a
// deletion.
func (b trigger) informerHandler(relevant func(old, new any) bool) cache.ResourceEventHandler {
	changed := func(o, n any) {
		if t, ok := o.(cache.DeletedFinalStateUnknown); ok {
			o = t.Obj
		}
		if relevant(o, n) {
			b.notify()
		}
	}
	return cache.ResourceEventHandlerFuncs{AddFunc: func(o any) { changed(nil, o) }, UpdateFunc: changed, DeleteFunc: func(o any) { changed(o, nil) }}
}

// watch notifies wake of changes that may move an address, until stop is called. synced is closed once the caches have
// synced.
func (c Cluster) watch(ctx context.Context, wake trigger) (synced chan struct{}, stop func(), err error) {
	ctx, stop = context.WithCancel(ctx)
	services, endpoints, nodes := c.Services.Informer(), c.Slices.Informer(), c.Nodes.Informer()
	for inf, relevant := range map[cache.SharedIndexInformer]func(old, new any) bool{services: isLoadBalancerChange, endpoints: c.isRelevantSliceChange, nodes: isRelevantNodeChange} {
		reg, err := inf.AddEventHandler(wake.informerHandler(relevant))
		if err != nil {
			stop()
			return nil, nil, fmt.Errorf("watch for changes to load balancer addresses: %w", err)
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

// isLoadBalancerChange reports whether the old or new Service is of type LoadBalancer.
func isLoadBalancerChange(o, n any) bool {
	for _, x := range []any{o, n} {
		if s, ok := x.(*corev1.Service); ok && s.Spec.Type == corev1.ServiceTypeLoadBalancer {
			return true
		}
	}
	return false
}

// isRelevantSliceChange reports whether an EndpointSlice change may move an address.
func (c Cluster) isRelevantSliceChange(o, n any) bool {
	for _, x := range []any{o, n} {
		e, ok := x.(*discoveryv1.EndpointSlice)
		if !ok {
			continue
		}
		s, err := c.Services.Lister().Services(e.Namespace).Get(e.Labels[discoveryv1.LabelServiceName])
		if err == nil && isLoadBalancerChange(s, nil) && s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
			return true
		}
	}
	return false
}

// isRelevantNodeChange reports whether a Node change may move an address, which routine status updates do not.
func isRelevantNodeChange(o, n any) bool {
	a, ok1 := o.(*corev1.Node)
	b, ok2 := n.(*corev1.Node)
	return !ok1 || !ok2 || newNodeInfo(a, true) != newNodeInfo(b, true) || !maps.Equal(a.Labels, b.Labels) || reportChanged(a, b)
}

// endpointSliceLookup returns a function that looks up a Service's EndpointSlices. Its first call builds the index.
func (c Cluster) endpointSliceLookup() func(*corev1.Service) []*discoveryv1.EndpointSlice {
	var byService map[string][]*discoveryv1.EndpointSlice
	return func(s *corev1.Service) []*discoveryv1.EndpointSlice {
		if byService == nil {
			byService = map[string][]*discoveryv1.EndpointSlice{}
			all, _ := c.Slices.Lister().List(labels.Everything()) // Listing a cache cannot fail.
			for _, e := range all {
				key := e.Namespace + "/" + e.Labels[discoveryv1.LabelServiceName]
				byService[key] = append(byService[key], e)
			}
		}
		return byService[s.Namespace+"/"+s.Name]
	}
}

func (c Cluster) recordEvent(object apiruntime.Object, kind, reason, message string) {
	if c.Events != nil {
		c.Events.Event(object, kind, reason, message)
	}
}
