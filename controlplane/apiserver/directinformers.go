package apiserver

import (
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// addDirectInformers adds the informers that read from the storage rather than through the API. They are those of the
// most frequently written resources. It must be called before anything else asks the factory for them.
func addDirectInformers(factory informers.SharedInformerFactory, resources *builtInResources) {
	for resource, example := range map[schema.GroupVersionResource]runtime.Object{
		corev1.SchemeGroupVersion.WithResource("pods"):                &corev1.Pod{},
		corev1.SchemeGroupVersion.WithResource("nodes"):               &corev1.Node{},
		discoveryv1.SchemeGroupVersion.WithResource("endpointslices"): &discoveryv1.EndpointSlice{},
	} {
		addDirectInformer(factory, resource, example, resources)
	}
}

// UseDirectInformer makes another factory read a resource from the storage, if it is one that grows with the number of
// workloads. Through the API, each object would be decoded twice and would wait for several goroutines, which takes long
// while all nodes reconnect. It must be called before anything else asks the factory for the informer.
func (s *Server) UseDirectInformer(factory informers.SharedInformerFactory, resource schema.GroupVersionResource) {
	switch resource {
	case appsv1.SchemeGroupVersion.WithResource("deployments"):
		addDirectInformer(factory, resource, &appsv1.Deployment{}, &s.resources)
	case appsv1.SchemeGroupVersion.WithResource("replicasets"):
		addDirectInformer(factory, resource, &appsv1.ReplicaSet{}, &s.resources)
	}
}

func addDirectInformer(factory informers.SharedInformerFactory, resource schema.GroupVersionResource, example runtime.Object, resources *builtInResources) {
	source := &objects.InformerSource{
		Resource: func() (*objects.Resource, error) { return resources.get(resource.GroupResource()) },
		Version:  resource.GroupVersion(),
	}
	newInformer := func(cached runtime.Object, resync time.Duration) cache.SharedIndexInformer {
		return cache.NewSharedIndexInformerWithOptions(source.ListerWatcher(), cached, cache.SharedIndexInformerOptions{
			ResyncPeriod: resync, Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
			Identifier: factory.InformerName().WithResource(resource),
		})
	}
	factory.InformerFor(example, func(_ kubernetes.Interface, resync time.Duration) cache.SharedIndexInformer {
		if resource.Resource != "pods" {
			return newInformer(example, resync)
		}
		source.PodTable = &podtable.Table{}
		return podtable.Pods(newInformer(&podtable.Row{}, 0)) // No handler needs a resync, which queues an event for every pod.
	})
}
