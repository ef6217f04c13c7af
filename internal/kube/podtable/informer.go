package podtable

import (
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
)

// Pods presents an informer of *Row as an informer of *corev1.Pod.
func Pods(rows cache.SharedIndexInformer) cache.SharedIndexInformer {
	return &convertingInformer[*Row, *corev1.Pod]{rows, (*Row).Pod, FromPod}
}

// Rows presents a pod informer as an informer of *Row. Both have the same indexes and sync state. If the pod informer
// does not come from Pods, each read creates new rows.
func Rows(pods cache.SharedIndexInformer) cache.SharedIndexInformer {
	if rows, ok := Unwrap(pods); ok {
		return rows
	}
	return &convertingInformer[*corev1.Pod, *Row]{pods, FromPod, (*Row).Pod}
}

// Unwrap returns the informer that was passed to Pods, or its argument and false if that does not come from Pods.
func Unwrap(informer cache.SharedIndexInformer) (cache.SharedIndexInformer, bool) {
	// An informer factory hides the informer's type in a wrapper, but not the indexer's.
	if indexer, ok := informer.GetIndexer().(convertingIndexer[*Row, *corev1.Pod]); ok {
		return indexer.informer.SharedIndexInformer, true
	}
	return informer, false
}

// PartialPods presents a pod informer as an informer of the results of Row.Partial.
func PartialPods(pods cache.SharedIndexInformer) cache.SharedIndexInformer {
	return &convertingInformer[*Row, *corev1.Pod]{Rows(pods), (*Row).Partial, FromPod}
}

// convertingInformer presents an informer of Cached as an informer of Presented. It has no state of its own.
type convertingInformer[Cached, Presented any] struct {
	cache.SharedIndexInformer
	toPresented func(Cached) Presented
	toCached    func(Presented) Cached
}

// convert passes on other types than From, such as the query objects of an index.
func convert[From, To any](item any, f func(From) To) any {
	switch item := item.(type) {
	case From:
		return f(item)
	case cache.DeletedFinalStateUnknown:
		return cache.DeletedFinalStateUnknown{Key: item.Key, Obj: convert(item.Obj, f)}
	}
	return item
}

func (i *convertingInformer[C, P]) present(item any) any { return convert(item, i.toPresented) }

func (i *convertingInformer[C, P]) GetStore() cache.Store { return i.GetIndexer() }

func (i *convertingInformer[C, P]) GetIndexer() cache.Indexer {
	return convertingIndexer[C, P]{i.SharedIndexInformer.GetIndexer(), i}
}

func (i *convertingInformer[C, P]) AddIndexers(indexers cache.Indexers) error {
	return i.SharedIndexInformer.AddIndexers(convertIndexers(indexers, i.toPresented))
}

func (*convertingInformer[C, P]) SetTransform(cache.TransformFunc) error {
	return errors.New("the pod table does not support a transform")
}

func (i *convertingInformer[C, P]) AddEventHandler(handler cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	return i.SharedIndexInformer.AddEventHandler(i.convertHandler(handler))
}

func (i *convertingInformer[C, P]) AddEventHandlerWithResyncPeriod(handler cache.ResourceEventHandler, period time.Duration) (cache.ResourceEventHandlerRegistration, error) {
	return i.SharedIndexInformer.AddEventHandlerWithResyncPeriod(i.convertHandler(handler), period)
}

func (i *convertingInformer[C, P]) AddEventHandlerWithOptions(handler cache.ResourceEventHandler, options cache.HandlerOptions) (cache.ResourceEventHandlerRegistration, error) {
	return i.SharedIndexInformer.AddEventHandlerWithOptions(i.convertHandler(handler), options)
}

// convertHandler converts an event when it is delivered, so the queue of a slow handler holds no decoded pods.
func (i *convertingInformer[C, P]) convertHandler(handler cache.ResourceEventHandler) cache.ResourceEventHandler {
	converting := cache.ResourceEventHandlerDetailedFuncs{
		AddFunc: func(item any, initial bool) { handler.OnAdd(i.present(item), initial) },
		UpdateFunc: func(before, after any) {
			presented := i.present(after)
			if before == after { // Handlers recognize a resync by the equal pointers.
				handler.OnUpdate(presented, presented)
			} else {
				handler.OnUpdate(i.present(before), presented)
			}
		},
		DeleteFunc: func(item any) { handler.OnDelete(i.present(item)) },
	}
	if funcs, ok := handler.(cache.ResourceEventHandlerFuncs); ok && funcs.AddFunc == nil {
		converting.AddFunc = nil // This saves decoding all existing pods.
	}
	return converting
}
