// Package openapidocs serves the OpenAPI documents of the built-in API groups to upstream's aggregator.
//
// Upstream keeps each document both as Go values and as JSON, which takes a third of an empty peer's heap. This package
// builds the same documents with upstream's code, and keeps only their compressed bytes. The v3 documents are built at
// once, because their index has their hashes. The v2 document and the protobuf forms are built on first use.
package openapidocs

import (
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apiserver/pkg/server/mux"
	"k8s.io/apiserver/pkg/server/routes"
	"k8s.io/kube-openapi/pkg/builder"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/common/restfuladapter"
	"k8s.io/kube-openapi/pkg/handler"
	"k8s.io/kube-openapi/pkg/handler3"
)

const v2Path, v3Path = "/openapi/v2", "/openapi/v3"

// Install adds the documents that describe services to paths. The services and v2 must not change afterwards. The v2
// document is served only as JSON, because the aggregator merges it into its own.
func Install(paths *mux.PathRecorderMux, services []*restful.WebService, v2 *common.Config, v3 *common.OpenAPIV3Config) error {
	index := handler3.OpenAPIV3Discovery{Paths: map[string]handler3.OpenAPIV3DiscoveryGroupVersion{}}
	for _, service := range services {
		path := v3Path + service.RootPath()
		document, err := buildV3(path, service, v3)
		if err != nil {
			return fmt.Errorf("build %s: %w", path, err)
		}
		h := newV3Handler(path, document)
		paths.UnlistedHandle(path, h)
		index.Paths[service.RootPath()[1:]] = handler3.OpenAPIV3DiscoveryGroupVersion{ServerRelativeURL: h.url}
	}
	paths.HandleFunc(v3Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", jsonType)
		_ = json.NewEncoder(w).Encode(index) // an in-memory write to the aggregator
	})
	loadV2 := sync.OnceValues(func() (*document, error) { return buildV2(services, v2) })
	paths.HandleFunc(v2Path, func(w http.ResponseWriter, r *http.Request) { serve(w, r, loadV2, nil) })
	return nil
}

// buildV3 reads the document from a temporary upstream handler, because upstream does not export all steps of the build.
func buildV3(path string, service *restful.WebService, config *common.OpenAPIV3Config) (*document, error) {
	upstream := routes.OpenAPI{V3Config: config}.InstallV3(restful.NewContainer().Add(service), mux.NewPathRecorderMux(path))
	response := httptest.NewRecorder()
	upstream.HandleGroupVersion(response, httptest.NewRequest(http.MethodGet, path, nil))
	if response.Code != http.StatusOK || response.Body.Len() == 0 {
		return nil, fmt.Errorf("got status %d with %d bytes; the log has the reason", response.Code, response.Body.Len())
	}
	return newDocument(jsonType, response.Header().Get("Etag"), response.Body.Bytes())
}

func buildV2(services []*restful.WebService, config *common.Config) (*document, error) {
	swagger, err := builder.BuildOpenAPISpecFromRoutes(restfuladapter.AdaptWebServices(services), config)
	if err != nil {
		return nil, err
	}
	swagger.Definitions = handler.PruneDefaults(swagger.Definitions)
	content, err := swagger.MarshalJSON()
	if err != nil {
		return nil, err
	}
	return newDocument(jsonType, fmt.Sprintf(`"%X"`, sha512.Sum512(content)), content)
}
