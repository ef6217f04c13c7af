package nodeagent

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/nodeagent/internal/mirrorpods"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// apiWatch watches this node's Node and pods in the API, and passes pod changes to podSources.
type apiWatch struct {
	nodeName    string
	client      kubernetes.Interface
	sources     *podSources
	mirrorPods  *mirrorpods.Manager
	node        *node.Manager
	pods        *podCache
	status      interface{ Forget(types.UID) }
	observeNode func(*v1.Node)
	log         *slog.Logger

	informer atomic.Pointer[cache.SharedIndexInformer] // the pod informer; nil before start
}

// start watches the Node and, once that watch has synced, its pods: admission needs the Node. It returns a function
// that reports whether the initial list of pods has been handled.
func (aw *apiWatch) start(ctx context.Context, wg *sync.WaitGroup) func() bool {
	onThisNode := func(field string) informers.SharedInformerOption {
		return informers.WithTweakListOptions(func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(field, aw.nodeName).String()
		})
	}
	podFactory := informers.NewSharedInformerFactoryWithOptions(aw.client, 0, onThisNode("spec.nodeName"))
	podInformer := podFactory.Core().V1().Pods().Informer()
	_ = podInformer.SetTransform(stripManagedFields) // fails only for a running informer
	aw.informer.Store(&podInformer)
	reg, err := podInformer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { aw.onPodAddedOrChanged(o.(*v1.Pod)) },
		UpdateFunc: func(old, o any) { aw.onPodUpdate(old.(*v1.Pod), o.(*v1.Pod)) },
		DeleteFunc: func(o any) {
			if t, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = t.Obj
			}
			if p, ok := o.(*v1.Pod); ok {
				aw.onPodDelete(p)
			}
		},
	})
	if err != nil { // only for an informer that was stopped
		aw.log.Error("cannot watch pods", "err", err)
		return func() bool { return false }
	}
	nodeFactory := informers.NewSharedInformerFactoryWithOptions(aw.client, 0, onThisNode("metadata.name"))
	nodeReg, err := nodeFactory.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { aw.node.OnNodeAdded(o.(*v1.Node)); aw.observeNode(o.(*v1.Node)) }, // runs before any pod is handled
		UpdateFunc: func(_, o any) { aw.node.Told(o.(*v1.Node)); aw.observeNode(o.(*v1.Node)) },
		DeleteFunc: func(any) { aw.node.Deleted() },
	})
	if err != nil {
		aw.log.Error("cannot watch the Node", "err", err)
		return func() bool { return false }
	}
	nodeFactory.Start(ctx.Done())
	wg.Go(nodeFactory.Shutdown)
	wg.Go(func() {
		if cache.WaitForCacheSync(ctx.Done(), nodeReg.HasSynced) {
			podFactory.Start(ctx.Done())
			podFactory.Shutdown()
		}
	})
	return reg.HasSynced
}

// onPodAddedOrChanged handles a pod that was added or changed.
func (aw *apiWatch) onPodAddedOrChanged(p *v1.Pod) {
	if p.Spec.NodeName != aw.nodeName || aw.mirrorPods.Observe(p, true) {
		return
	}
	aw.sources.updateFromAPI(withoutSourceAnnotation(p))
}

// onPodUpdate handles an update of the informer. After a relist, a pod that was deleted and created again under the
// same name arrives as one update. After a snapshot restore, a pod may also return to an earlier version.
func (aw *apiWatch) onPodUpdate(old, p *v1.Pod) {
	switch {
	case old.UID != p.UID:
		aw.onPodDelete(old)
	case old.DeletionTimestamp != nil && p.DeletionTimestamp == nil:
		aw.onPodDelete(old) // Termination cannot be undone. The pod starts again after it has terminated.
	case older(p, old), aw.cachedWriteWasLost(p):
		aw.pods.rewind(p.UID)
		aw.status.Forget(p.UID) // The API no longer has the status that was last sent.
	}
	aw.onPodAddedOrChanged(p)
}

// cachedWriteWasLost reports whether the informer has passed the version of the cached pod without seeing that version.
// A restore has then undone a write of which only the response had arrived.
func (aw *apiWatch) cachedWriteWasLost(p *v1.Pod) bool {
	cached, informer := aw.pods.get(p.UID), aw.informer.Load()
	if cached == nil || informer == nil || !older(p, cached) {
		return false
	}
	store := (*informer).GetStore() // It may be ahead of this event, so its revision is read before its pod.
	order, err := resourceversion.CompareResourceVersion(store.LastStoreSyncResourceVersion(), cached.ResourceVersion)
	current, ok, _ := store.Get(p) // The store is in memory and returns no errors.
	return err == nil && order >= 0 && ok && older(current.(*v1.Pod), cached)
}

func (aw *apiWatch) onPodDelete(p *v1.Pod) {
	if aw.mirrorPods.Observe(p, false) {
		return
	}
	aw.sources.removeFromAPI(withoutSourceAnnotation(p))
}

// isGoneFromInformer reports whether an API pod is no longer in the informer's store. After a relist the store changes atomically,
// while the event handlers are called for one pod at a time.
func (aw *apiWatch) isGoneFromInformer(pod *v1.Pod) bool {
	informer := aw.informer.Load()
	if informer == nil || pod == nil || pods.Static(pod) || !(*informer).HasSynced() {
		return false
	}
	current, ok, _ := (*informer).GetStore().GetByKey(cache.MetaObjectToName(pod).String()) // The store is in memory and returns no errors.
	return !ok || current.(*v1.Pod).UID != pod.UID
}

// stripManagedFields drops managedFields, which the agent does not read and which make up a third of a pod.
func stripManagedFields(o any) (any, error) {
	if p, ok := o.(*v1.Pod); ok {
		p.ManagedFields = nil
	}
	return o, nil
}

// withoutSourceAnnotation removes the source annotation from a pod of the API, so that it cannot pose as a static or checkpointed pod.
func withoutSourceAnnotation(p *v1.Pod) *v1.Pod {
	if _, says := p.Annotations[pods.SourceAnnotation]; says {
		p = p.DeepCopy()
		delete(p.Annotations, pods.SourceAnnotation)
	}
	return p
}
