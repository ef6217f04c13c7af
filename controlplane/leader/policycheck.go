package leader

import (
	"fmt"
	"sync"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apiextensionsscheme "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset/scheme"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apiserver/pkg/admission/plugin/policy/validating"
	"k8s.io/apiserver/pkg/cel/openapi/resolver"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/kubernetes/pkg/generated/openapi"
)

// newAdmissionPolicyTypeChecker returns a type checker for the expressions of admission policies. It uses the built-in schemas and those
// that the API server publishes.
func newAdmissionPolicyTypeChecker(conf *rest.Config) (func(*admissionv1.ValidatingAdmissionPolicy) []admissionv1.ExpressionWarning, error) {
	client, err := discovery.NewDiscoveryClientForConfig(conf)
	if err != nil {
		return nil, fmt.Errorf("discovery client of the policy check: %w", err)
	}
	var mapper meta.ResettableRESTMapper = restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(client))
	// Building the schemas is expensive, and most clusters have no policy.
	checker := sync.OnceValue(func() *validating.TypeChecker {
		return &validating.TypeChecker{
			SchemaResolver: resolver.NewDefinitionsSchemaResolver(openapi.GetOpenAPIDefinitions, scheme.Scheme, apiextensionsscheme.Scheme).
				Combine(&resolver.ClientDiscoveryResolver{Discovery: client}),
			RestMapper: mapper,
		}
	})
	return func(p *admissionv1.ValidatingAdmissionPolicy) []admissionv1.ExpressionWarning {
		mapper.Reset() // kinds may have been added since the last call
		return checker().Check(p)
	}, nil
}
