package objectlimits

import (
	"reflect"

	extensionsserver "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/registry/generic/registry"
	"k8s.io/apiserver/pkg/registry/rest"
	aggregatorscheme "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	"k8s.io/kube-aggregator/pkg/registry/apiservice"
	"k8s.io/kubernetes/pkg/registry/certificates/certificates"
	"k8s.io/kubernetes/pkg/registry/core/namespace"
	"k8s.io/kubernetes/pkg/registry/core/pod"
	"k8s.io/kubernetes/pkg/registry/resource/devicetaintrule"
	"k8s.io/kubernetes/pkg/registry/resource/resourcepoolstatusrequest"
	"k8s.io/kubernetes/pkg/registry/scheduling/compositepodgroup"
	"k8s.io/kubernetes/pkg/registry/scheduling/podgroup"
)

// subresourceStrategies is for the subresources whose requests do not lead to their registry, because it prints no tables.
var subresourceStrategies = map[string]rest.RESTUpdateStrategy{
	"pods/ephemeralcontainers": pod.EphemeralContainersStrategy,
	"pods/resize":              pod.ResizeStrategy,
	"namespaces/finalize":      namespace.FinalizeStrategy,

	"apiservices.apiregistration.k8s.io/status":               apiservice.NewStatusStrategy(aggregatorscheme.Scheme),
	"certificatesigningrequests.certificates.k8s.io/approval": certificates.ApprovalStrategy,
	"compositepodgroups.scheduling.k8s.io/status":             compositepodgroup.NewStatusStrategy(compositepodgroup.NewStrategy()),
	"customresourcedefinitions.apiextensions.k8s.io/status":   customresourcedefinition.NewStatusStrategy(extensionsserver.Scheme),
	"devicetaintrules.resource.k8s.io/status":                 devicetaintrule.StatusStrategy,
	"podgroups.scheduling.k8s.io/status":                      podgroup.NewStatusStrategy(podgroup.NewStrategy()),
	"resourcepoolstatusrequests.resource.k8s.io/status":       resourcepoolstatusrequest.StatusStrategy,
}

// strategiesOf may return nil for an operation that the request cannot have. A request's table convertor is its registry.
func (p Plugin) strategiesOf(a admission.Attributes, o admission.ObjectInterfaces) (rest.RESTCreateStrategy, rest.RESTUpdateStrategy) {
	name := a.GetResource().GroupResource().String() + "/" + a.GetSubresource()
	if name == "resourceclaims.resource.k8s.io/status" {
		return nil, p.ClaimStatusStrategy
	}
	if strategy, ok := subresourceStrategies[name]; ok {
		return nil, strategy
	}
	scope, ok := o.(*handlers.RequestScope)
	if !ok {
		return nil, nil
	}
	if custom, ok := scope.TableConvertor.(*customresource.REST); ok && a.GetSubresource() == "status" {
		return custom.CreateStrategy, deriveStrategy(customresource.NewStatusStrategy, custom.UpdateStrategy)
	}
	store := findStore(reflect.ValueOf(scope.TableConvertor))
	if store == nil {
		return nil, nil
	}
	return store.CreateStrategy, store.UpdateStrategy
}

// deriveStrategy calls a constructor whose parameter has an unexported type.
func deriveStrategy[Parent any, Derived rest.RESTUpdateStrategy](
	derive func(Parent) Derived, parent rest.RESTUpdateStrategy,
) rest.RESTUpdateStrategy {
	typed, ok := parent.(Parent)
	if !ok {
		return nil
	}
	return derive(typed)
}

// findStore follows the first field of each wrapper around a generic registry. That field is often unexported.
func findStore(value reflect.Value) *registry.Store {
	switch {
	case !value.IsValid():
		return nil
	case value.Type() == reflect.TypeFor[*registry.Store]():
		return (*registry.Store)(value.UnsafePointer())
	case value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface:
		return findStore(value.Elem())
	case value.Kind() == reflect.Struct && value.NumField() > 0:
		return findStore(value.Field(0))
	}
	return nil
}
