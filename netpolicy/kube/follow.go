package kube

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
)

// Follower is an Index that the API fills.
type Follower struct {
	*Index
	marks   Marks
	cluster *ClusterPolicies
	watches []*watched

	checking sync.Mutex
	checked  time.Time // the Index has all that was decided before
}

// watched is a resource that an informer tells of.
type watched struct {
	resource schema.GroupResource
	synced   cache.InformerSynced
	progress
}

// Follow makes a Follower over informers that the caller starts afterwards. ClusterNetworkPolicies come by Run.
func Follow(shared informers.SharedInformerFactory, custom dynamic.Interface, marks Marks) (*Follower, error) {
	core := shared.Core().V1()
	pods := core.Pods().Lister()
	f := &Follower{marks: marks, Index: NewIndex(func() []*v1.Pod {
		all, _ := pods.List(labels.Everything()) // a cache has no errors
		return all
	})}
	f.cluster = NewClusterPolicies(custom, f.SetClusterPolicy, f.DeleteClusterPolicy)
	err := errors.Join(
		on(f, networkingv1.Resource("networkpolicies"), shared.Networking().V1().NetworkPolicies().Informer(), f.SetPolicy, func(o *networkingv1.NetworkPolicy) { f.DeletePolicy(o.Namespace, o.Name) }),
		on(f, v1.Resource("namespaces"), core.Namespaces().Informer(), f.SetNamespace, func(o *v1.Namespace) { f.DeleteNamespace(o.Name) }),
		on(f, v1.Resource("nodes"), core.Nodes().Informer(), f.SetNode, func(o *v1.Node) { f.DeleteNode(o.Name) }),
		on(f, v1.Resource("pods"), core.Pods().Informer(), f.SetPod, f.DeletePod),
	)
	if err != nil {
		return nil, fmt.Errorf("watch network policies: %w", err)
	}
	return f, nil
}

// Run follows ClusterNetworkPolicies until ctx ends.
func (f *Follower) Run(ctx context.Context) { f.cluster.Run(ctx) }

func on[T metav1.Object](f *Follower, resource schema.GroupResource, informer cache.SharedIndexInformer, set, gone func(T)) error {
	w := &watched{resource: resource}
	take := func(by func(T), o any, more int) {
		by(o.(T))
		w.took(o.(T).GetResourceVersion(), more)
	}
	h, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { take(set, o, 1) },
		UpdateFunc: func(was, o any) {
			if old, ok := was.(*v1.Pod); ok && old.UID != o.(T).GetUID() { // deleted and made again while the watch was broken
				f.DeletePod(old)
			}
			take(set, o, 0)
		},
		DeleteFunc: func(o any) {
			if d, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = d.Obj
			}
			take(gone, o, -1)
		},
	})
	if err != nil {
		return err
	}
	w.synced = h.HasSynced
	f.watches = append(f.watches, w)
	return nil
}
