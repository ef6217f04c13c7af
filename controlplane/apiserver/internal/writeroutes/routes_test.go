package writeroutes

import (
	"net/http"
	"testing"

	"github.com/emicklei/go-restful/v3"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/kubernetes/pkg/controlplane"
)

func TestReplace_OnlyListedWritesOfServedResources(t *testing.T) {
	served := controlplane.DefaultAPIResourceConfigSource()
	served.DisableResources(appsv1.SchemeGroupVersion.WithResource("deployments"))
	routes := must(New(&server.Config{OpenAPIV3Config: openAPIConfig(), MergedResourceConfig: served, EquivalentResourceRegistry: runtime.NewEquivalentResourceRegistry()}, withoutStorage))
	const pods, apps = "/api/v1/namespaces/{namespace}/pods", "/apis/apps/v1/namespaces/{namespace}"
	for _, c := range []struct {
		method, path, contentType string
		want                      bool
	}{
		{http.MethodPost, pods, "", true},
		{http.MethodPost, pods + "/{name}/binding", "", true},
		{http.MethodPost, pods + "/{name}/eviction", "", false},
		{http.MethodGet, pods, "", false},
		{http.MethodPatch, pods + "/{name}/status", "application/strategic-merge-patch+json", true},
		{http.MethodPatch, pods + "/{name}/status", "application/apply-patch+yaml", false},
		{http.MethodPatch, pods + "/{name}/status", "application/apply-patch+cbor", false},
		{http.MethodPut, "/api/v1/nodes/{name}/status", "", true},
		{http.MethodPut, "/api/v1/nodes/{name}", "", false},
		{http.MethodPut, apps + "/replicasets/{name}/status", "", true},
		{http.MethodPut, apps + "/deployments/{name}/status", "", false},
	} {
		route := &restful.Route{Method: c.method, Path: c.path}
		if got := routes.Replace(route, c.contentType) != route; got != c.want {
			t.Errorf("%s %s %s: got replaced = %t, want %t", c.method, c.path, c.contentType, got, c.want)
		}
	}
}
