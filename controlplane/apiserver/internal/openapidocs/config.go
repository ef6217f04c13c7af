package openapidocs

import (
	"fmt"

	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/common/restfuladapter"
)

// SetOperationNamer gives the configurations upstream's names of operations, and must precede their first use. Otherwise the
// first builder stores a closure there, which keeps that builder's definitions of all types in memory: 7 MiB for each.
func SetOperationNamer(v2 *common.Config, v3 *common.OpenAPIV3Config) {
	v2.GetOperationIDAndTagsFromRoute, v3.GetOperationIDAndTagsFromRoute = nameOperation, nameOperation
}

func nameOperation(route common.Route) (id string, tags []string, err error) {
	adapter, ok := route.(*restfuladapter.RouteAdapter)
	if !ok {
		return "", nil, fmt.Errorf("the route %s has the unexpected type %T", route.Path(), route)
	}
	return openapi.GetOperationIDAndTags(adapter.Route)
}
