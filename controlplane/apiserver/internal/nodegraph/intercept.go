package nodegraph

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/informers/core"
	"k8s.io/client-go/informers/internalinterfaces"
	"k8s.io/client-go/tools/cache"
)

// interceptingFactory collects the event handlers for pods instead of registering them. That is the only way to reach
// the graph, which upstream creates inside its authorizer.
type interceptingFactory struct {
	informers.SharedInformerFactory
	podHandlers []cache.ResourceEventHandler
}

func (f *interceptingFactory) Core() core.Interface { return core.New(f, metav1.NamespaceAll, nil) }

func (f *interceptingFactory) InformerFor(o runtime.Object, create internalinterfaces.NewInformerFunc) cache.SharedIndexInformer {
	informer := f.SharedInformerFactory.InformerFor(o, create)
	if _, isPod := o.(*corev1.Pod); isPod {
		return interceptingInformer{informer, f}
	}
	return informer
}

type interceptingInformer struct {
	cache.SharedIndexInformer
	factory *interceptingFactory
}

func (i interceptingInformer) AddEventHandler(h cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	i.factory.podHandlers = append(i.factory.podHandlers, h)
	return i.SharedIndexInformer, nil // The handler counts as synced when the informer is.
}
