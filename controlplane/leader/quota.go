package leader

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	quota "k8s.io/apiserver/pkg/quota/v1"
	"k8s.io/apiserver/pkg/quota/v1/generic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kubernetes/pkg/quota/v1/evaluator/core"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// resourcesWithQuotaEvaluator are the resources whose quota usage needs an evaluator. For all other resources, the controller
// only counts the objects.
var resourcesWithQuotaEvaluator = map[schema.GroupResource]bool{
	{Resource: "pods"}:                                     true,
	{Resource: "services"}:                                 true,
	{Resource: "persistentvolumeclaims"}:                   true,
	{Group: "resource.k8s.io", Resource: "resourceclaims"}: true,
}

// newQuotaUsageFunc computes ResourceQuota usage from the shared informers, with the same evaluators as admission.
func newQuotaUsageFunc(f informers.SharedInformerFactory) (controllers.QuotaUsage, error) {
	lister := func(gvr schema.GroupVersionResource) (cache.GenericLister, error) {
		i, err := f.ForResource(gvr)
		if err != nil {
			return nil, err
		}
		if !i.Informer().HasSynced() {
			return nil, fmt.Errorf("the cache of %s has not caught up yet", gvr.Resource)
		}
		if gvr.GroupResource() == corev1.Resource("pods") { // The evaluator reads only fields that a row has.
			return cache.NewGenericLister(podtable.PartialPods(i.Informer()).GetIndexer(), gvr.GroupResource()), nil
		}
		return i.Lister(), nil
	}
	all, err := core.NewEvaluators(lister, f, nil)
	if err != nil {
		return nil, fmt.Errorf("evaluators of resource quotas: %w", err)
	}
	var selected []quota.Evaluator
	for _, e := range all {
		if resourcesWithQuotaEvaluator[e.GroupResource()] {
			selected = append(selected, e)
		}
	}
	registry := generic.NewRegistry(selected)
	return func(namespace string, spec *corev1.ResourceQuotaSpec) (corev1.ResourceList, error) {
		return quota.CalculateUsage(namespace, spec.Scopes, spec.Hard, registry, spec.ScopeSelector)
	}, nil
}
