package leader

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// futureResources has an example of each resource that the emulated Kubernetes version does not serve.
type futureResources map[schema.GroupVersionResource]runtime.Object

// controllerResources lists the controllers that only manage a recently added resource.
var controllerResources = map[string]schema.GroupVersionResource{
	"clustertrustbundle":      {Group: "certificates.k8s.io", Version: "v1", Resource: "clustertrustbundles"},
	"podcertificaterequest":   {Group: "certificates.k8s.io", Version: "v1", Resource: "podcertificaterequests"},
	"storageversionmigration": {Group: "storagemigration.k8s.io", Version: "v1", Resource: "storageversionmigrations"},
}

func (f futureResources) disabledControllers() (names []string) {
	for name, resource := range controllerResources {
		if f[resource] != nil {
			names = append(names, name)
		}
	}
	return names
}

// withEmptyInformers makes the informers of these resources sync without objects. Their readers would otherwise wait forever.
func (f futureResources) withEmptyInformers(factory informers.SharedInformerFactory) informers.SharedInformerFactory {
	for _, example := range f {
		factory.InformerFor(example, func(kubernetes.Interface, time.Duration) cache.SharedIndexInformer {
			return cache.NewSharedIndexInformer(emptySource{}, example, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
		})
	}
	return factory
}

type emptySource struct{}

func (emptySource) List(metav1.ListOptions) (runtime.Object, error) { return &metav1.List{}, nil }

func (emptySource) Watch(metav1.ListOptions) (watch.Interface, error) {
	return watch.NewProxyWatcher(make(chan watch.Event)), nil
}

// IsWatchListSemanticsUnSupported makes the informer call List.
func (emptySource) IsWatchListSemanticsUnSupported() bool { return true }
