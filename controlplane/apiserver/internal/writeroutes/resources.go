package writeroutes

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kube-openapi/pkg/builder3"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/util"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	deploymentstorage "k8s.io/kubernetes/pkg/registry/apps/deployment/storage"
	replicasetstorage "k8s.io/kubernetes/pkg/registry/apps/replicaset/storage"
	nodestorage "k8s.io/kubernetes/pkg/registry/core/node/storage"
	podstorage "k8s.io/kubernetes/pkg/registry/core/pod/storage"
	corerest "k8s.io/kubernetes/pkg/registry/core/rest"
)

// registries maps a subresource to upstream's registry for it. The resource itself has the empty name.
type registries map[string]rest.Storage

type resource struct {
	name schema.GroupVersionResource
	// kinds has the kind of each subresource whose routes are replaced.
	kinds map[string]string
	// newRegistries omits the clients that only other subresources use, such as proxy and eviction.
	newRegistries func(generic.RESTOptionsGetter) (registries, error)
}

// resources lists the writes whose rate grows with the number of pods and nodes.
var resources = []resource{
	{
		corev1.SchemeGroupVersion.WithResource("pods"), map[string]string{"": "Pod", "status": "Pod", "binding": "Binding"},
		func(options generic.RESTOptionsGetter) (registries, error) {
			s, err := podstorage.NewStorage(options, nil, nil, nil, nil)
			return registries{"": s.Pod, "status": s.Status, "binding": s.Binding}, err
		},
	},
	{
		corev1.SchemeGroupVersion.WithResource("nodes"), map[string]string{"status": "Node"},
		func(options generic.RESTOptionsGetter) (registries, error) {
			s, err := nodestorage.NewStorage(options, corerest.ProxyConfig{}.KubeletClientConfig, nil)
			if err != nil {
				return nil, err
			}
			return registries{"": s.Node, "status": s.Status}, nil
		},
	},
	{
		appsv1.SchemeGroupVersion.WithResource("replicasets"), map[string]string{"status": "ReplicaSet"},
		func(options generic.RESTOptionsGetter) (registries, error) {
			s, err := replicasetstorage.NewStorage(options)
			return registries{"": s.ReplicaSet, "status": s.Status}, err
		},
	},
	{
		appsv1.SchemeGroupVersion.WithResource("deployments"), map[string]string{"status": "Deployment"},
		func(options generic.RESTOptionsGetter) (registries, error) {
			s, err := deploymentstorage.NewStorage(options)
			return registries{"": s.Deployment, "status": s.Status}, err
		},
	},
}

// newUpstreamConverter returns upstream's type converter for the kinds of all resources.
func newUpstreamConverter(openAPI *common.OpenAPIV3Config) (managedfields.TypeConverter, error) {
	var names []string
	for _, r := range resources {
		for _, kind := range r.kinds {
			object, err := legacyscheme.Scheme.New(r.name.GroupVersion().WithKind(kind))
			if err != nil {
				return nil, err
			}
			names = append(names, util.GetCanonicalTypeName(object))
		}
	}
	models, err := builder3.BuildOpenAPIDefinitionsForResources(openAPI, names...)
	if err != nil {
		return nil, err
	}
	return managedfields.NewTypeConverter(models, false)
}
