//go:build system

package wide

import (
	"context"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// The formats in which client-go asks for the descriptions of the API.
const (
	aggregatedDiscovery = inJSON + ";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
	openAPIV2Protobuf   = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
	openAPIV3Protobuf   = "application/com.github.proto-openapi.spec.v3.v1.0+protobuf"
)

func discoveryCases() []benchCase {
	const deploymentSchema = "io.k8s.api.apps.v1.DeploymentSpec"
	return []benchCase{
		document("Discovery", "all groups", request{path: "/apis", accept: aggregatedDiscovery, want: []string{`"deployments"`, `"databases"`}}),
		document("Discovery", "one group", request{path: "/apis/apps/v1", want: []string{`"deployments/scale"`}}),
		document("OpenAPI v2", "get as protobuf", request{path: "/openapi/v2", accept: openAPIV2Protobuf, want: []string{deploymentSchema, "data.v1.Database"}}),
		document("OpenAPI v3", "index", request{path: "/openapi/v3", want: []string{"apis/apps/v1", "apis/" + databaseType.group}}),
		document("OpenAPI v3", "apps/v1 as JSON", request{path: "/openapi/v3/apis/apps/v1", accept: inJSON, want: []string{deploymentSchema}}),
		document("OpenAPI v3", "apps/v1 as protobuf", request{path: "/openapi/v3/apis/apps/v1", accept: openAPIV3Protobuf, want: []string{deploymentSchema}}),
		document("OpenAPI v3", "the large CRD as JSON", openAPIV3Of(databaseType)),
	}
}

func openAPIV3Of(c *customType) request {
	return request{path: "/openapi/v3/apis/" + c.group + "/v1", want: []string{".v1." + c.kind + `"`}}
}

// document measures a request whose response the server has built before.
func document(subject, row string, r request) benchCase {
	c := singleStep(subject, row, func(t *testing.T, s *side) step {
		plane.Await(t, r.path, func(ctx context.Context) error { return s.do(ctx, r) })
		return s.repeat(t, r)
	})
	c.clients = 1
	return c
}
