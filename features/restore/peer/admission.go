package peer

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	quota "k8s.io/apiserver/pkg/quota/v1"
	"k8s.io/apiserver/pkg/quota/v1/generic"
	"k8s.io/dynamic-resource-allocation/deviceclass/extendedresourcecache"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	api "k8s.io/kubernetes/pkg/apis/core"
	_ "k8s.io/kubernetes/pkg/apis/core/install" // It registers the conversions to the types that the plugins take.
	"k8s.io/kubernetes/pkg/quota/v1/evaluator/core"
	"k8s.io/kubernetes/plugin/pkg/admission/limitranger"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/features/restore"
)

// Admission predicts the decisions of the API server's LimitRanger and ResourceQuota plugins with their own code.
type Admission struct{}

var _ restore.Admission = Admission{}

// ApplyLimitRanges returns a pod or a PVC with the defaults of the LimitRanges, or their reason to reject it.
func (Admission) ApplyLimitRanges(limits []*unstructured.Unstructured, o *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	ranges := make([]corev1.LimitRange, len(limits))
	for i, l := range limits {
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(l.Object, &ranges[i]); err != nil {
			return nil, err
		}
	}
	internal, err := toInternal(o)
	if err != nil {
		return nil, err
	}
	var rejections []error
	pod, isPod := internal.(*api.Pod)
	for i := range ranges {
		if isPod {
			rejections = append(rejections, limitranger.PodMutateLimitFunc(&ranges[i], pod))
		}
	}
	for i := range ranges {
		switch typed := internal.(type) {
		case *api.Pod:
			rejections = append(rejections, limitranger.PodValidateLimitFunc(&ranges[i], typed))
		case *api.PersistentVolumeClaim:
			rejections = append(rejections, limitranger.PersistentVolumeClaimValidateLimitFunc(&ranges[i], typed))
		}
	}
	if err := utilerrors.NewAggregate(rejections); err != nil {
		return nil, err
	}
	if !isPod {
		return o, nil
	}
	return withResourcesOf(o, pod)
}

// withResourcesOf returns a copy of o whose containers have the resources of those in pod.
func withResourcesOf(o *unstructured.Unstructured, pod *api.Pod) (*unstructured.Unstructured, error) {
	mutated, result := &corev1.Pod{}, &corev1.Pod{}
	if err := legacyscheme.Scheme.Convert(pod, mutated, nil); err != nil {
		return nil, err
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, result); err != nil {
		return nil, err
	}
	result.Spec.Containers, result.Spec.InitContainers = mutated.Spec.Containers, mutated.Spec.InitContainers
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(result)
	return &unstructured.Unstructured{Object: fields}, err
}

func toInternal(o *unstructured.Unstructured) (runtime.Object, error) {
	typed, err := legacyscheme.Scheme.New(o.GroupVersionKind())
	if err != nil {
		return nil, err
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, typed); err != nil {
		return nil, fmt.Errorf("decode %s %s: %w", o.GetKind(), o.GetName(), err)
	}
	return legacyscheme.Scheme.ConvertToVersion(typed, api.SchemeGroupVersion)
}

// evaluatorFor returns the evaluator of a resource, and the object in the form that it takes.
func evaluatorFor(resource schema.GroupResource, o *unstructured.Unstructured) (quota.Evaluator, runtime.Object, error) {
	var evaluator quota.Evaluator
	switch name := corev1.ResourceName(resource.String()); name {
	case corev1.ResourcePods:
		evaluator = core.NewPodEvaluator(nil, clock.RealClock{})
	case corev1.ResourceServices:
		evaluator = core.NewServiceEvaluator(nil)
	case corev1.ResourcePersistentVolumeClaims:
		evaluator = core.NewPersistentVolumeClaimEvaluator(nil)
	case "resourceclaims.resource.k8s.io":
		claim := &resourcev1.ResourceClaim{}
		err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, claim)
		return core.NewResourceClaimEvaluator(nil, extendedresourcecache.NewExtendedResourceCache(klog.Background()), nil, nil), claim, err
	case corev1.ResourceConfigMaps, corev1.ResourceSecrets, corev1.ResourceReplicationControllers, corev1.ResourceQuotas:
		return generic.NewObjectCountEvaluator(resource, nil, name), o, nil
	default:
		return generic.NewObjectCountEvaluator(resource, nil, ""), o, nil
	}
	internal, err := toInternal(o)
	return evaluator, internal, err
}

// enforced returns the quota as admission sees it once its controller has run.
func enforced(q *corev1.ResourceQuota) *corev1.ResourceQuota {
	return &corev1.ResourceQuota{Spec: q.Spec, Status: corev1.ResourceQuotaStatus{Hard: q.Spec.Hard}}
}

// QuotaUsage returns what an object of a resource uses of the quota.
func (Admission) QuotaUsage(q *corev1.ResourceQuota, resource schema.GroupResource, o *unstructured.Unstructured) (corev1.ResourceList, error) {
	evaluator, item, err := evaluatorFor(resource, o)
	if err != nil {
		return nil, err
	}
	matches, err := evaluator.Matches(enforced(q), item)
	if err != nil || !matches {
		return nil, err
	}
	return evaluator.Usage(item)
}

// CheckQuotaConstraints fails if a pod does not state an amount that the quota limits.
func (Admission) CheckQuotaConstraints(q *corev1.ResourceQuota, pod *unstructured.Unstructured) error {
	evaluator, item, err := evaluatorFor(corev1.Resource("pods"), pod)
	if err != nil {
		return err
	}
	matches, err := evaluator.Matches(enforced(q), item)
	if err != nil || !matches {
		return err
	}
	return evaluator.Constraints(evaluator.MatchingResources(quota.ResourceNames(q.Spec.Hard)), item)
}
