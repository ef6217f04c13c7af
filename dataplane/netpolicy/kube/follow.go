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

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Follower is an Index that informers keep up to date.
type Follower struct {
	*Index
	// LastWrite, if set, returns the revision of a resource's last write in the local store. It usually saves Current
	// the reading of a Mark, which visits every key of the resource.
	LastWrite func(schema.GroupResource) (int64, error)

	watermarks      Marks
	clusterPolicies *ClusterPolicies
	watches         []*watchedResource

	catchUpMu  sync.Mutex
	caughtUpAt time.Time // the Index reflects all writes committed before this time
}

// watchedResource tracks the progress of one informer.
type watchedResource struct {
	resource schema.GroupResource
	synced   cache.InformerSynced
	watchProgress
	verifiedRevision int64 // of the last Mark that was reached; guarded by Follower.catchUpMu
}

// Follow returns a Follower whose informers the caller must start afterwards. ClusterNetworkPolicies are watched by
// Run.
func Follow(shared informers.SharedInformerFactory, custom dynamic.Interface, marks Marks) (*Follower, error) {
	core := shared.Core().V1()
	pods := podtable.NewLister(core.Pods().Informer())
	f := &Follower{watermarks: marks, Index: newIndex(func() []*podtable.Row {
		all, _ := pods.List(labels.Everything()) // Listing a cache cannot fail.
		return all
	})}
	f.clusterPolicies = NewClusterPolicies(custom, f.SetClusterPolicy, f.DeleteClusterPolicy)
	err := errors.Join(
		addHandlers(f, networkingv1.Resource("networkpolicies"), shared.Networking().V1().NetworkPolicies().Informer(), f.SetPolicy, func(o *networkingv1.NetworkPolicy) { f.DeletePolicy(o.Namespace, o.Name) }),
		addHandlers(f, v1.Resource("namespaces"), core.Namespaces().Informer(), f.SetNamespace, func(o *v1.Namespace) { f.DeleteNamespace(o.Name) }),
		addHandlers(f, v1.Resource("nodes"), core.Nodes().Informer(), f.SetNode, func(o *v1.Node) { f.DeleteNode(o.Name) }),
		addHandlers(f, v1.Resource("pods"), podtable.Rows(core.Pods().Informer()), f.setRow, f.deleteRow),
	)
	if err != nil {
		return nil, fmt.Errorf("watch network policies: %w", err)
	}
	return f, nil
}

// Run watches ClusterNetworkPolicies until ctx is done.
func (f *Follower) Run(ctx context.Context) { f.clusterPolicies.Run(ctx) }

func addHandlers[T metav1.Object](f *Follower, resource schema.GroupResource, informer cache.SharedIndexInformer, onUpdate, onDelete func(T)) error {
	w := &watchedResource{resource: resource}
	dispatch := func(handler func(T), o any, delta int) {
		handler(o.(T))
		w.recordWatchEvent(o.(T).GetResourceVersion(), delta)
	}
	h, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { dispatch(onUpdate, o, 1) },
		UpdateFunc: func(was, o any) {
			if was == o { // A periodic resync of the policies would recompute the state of every node many times.
				return
			}
			if old, ok := was.(*podtable.Row); ok && old.UID != o.(T).GetUID() { // The pod was deleted and recreated while the watch was down.
				f.deleteRow(old)
			}
			dispatch(onUpdate, o, 0)
		},
		DeleteFunc: func(o any) {
			if d, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = d.Obj
			}
			dispatch(onDelete, o, -1)
		},
	})
	if err != nil {
		return err
	}
	w.synced = h.HasSynced
	f.watches = append(f.watches, w)
	return nil
}
