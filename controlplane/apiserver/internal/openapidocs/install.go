// Package openapidocs serves the OpenAPI documents of the built-in API groups, and the v3 documents of CRDs, to
// upstream's aggregator.
//
// Upstream keeps each document both as Go values and as JSON, which takes a third of an empty peer's heap. This package
// builds the same documents with upstream's code, and keeps only their compressed bytes. The built-in v3 documents are
// built at once, because their index has their hashes. All others, and the protobuf forms, are built on first use.
package openapidocs

import (
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"

	"github.com/emicklei/go-restful/v3"
	listers "k8s.io/apiextensions-apiserver/pkg/client/listers/apiextensions/v1"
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
	handlers, err := newV3Handlers(services, v3)
	if err != nil {
		return err
	}
	for name, h := range handlers {
		paths.UnlistedHandle(v3Path+"/"+name, h)
	}
	paths.HandleFunc(v3Path, func(w http.ResponseWriter, _ *http.Request) { serveIndex(w, handlers) })
	loadV2 := sync.OnceValues(func() (*document, error) { return buildV2(services, v2) })
	paths.HandleFunc(v2Path, func(w http.ResponseWriter, r *http.Request) { serve(w, r, loadV2, nil) })
	return nil
}

// InstallCRDs replaces the v3 handlers in the paths of the server of CRDs, whose own API is services. release is the
// Kubernetes version, which stands for the code of upstream's builder.
func InstallCRDs(paths *mux.PathRecorderMux, services []*restful.WebService, v3 *common.OpenAPIV3Config, crds listers.CustomResourceDefinitionLister, release string) error {
	builtIn, err := newV3Handlers(services, v3)
	if err != nil {
		return err
	}
	// These documents have the same metadata types and list options as those of CRDs. Feature gates change them.
	builderID := release
	for _, name := range slices.Sorted(maps.Keys(builtIn)) {
		builderID += " " + builtIn[name].hash
	}
	h := extensionsHandler{builtIn: builtIn, crds: &crdDocuments{lister: crds, builderID: builderID}}
	paths.Unregister(v3Path)
	paths.Unregister(v3Path + "/")
	paths.Handle(v3Path, h)
	paths.HandlePrefix(v3Path+"/", h)
	return nil
}

// newV3Handlers builds the documents of services, and returns their handlers by their path in the index.
func newV3Handlers(services []*restful.WebService, config *common.OpenAPIV3Config) (map[string]*v3Handler, error) {
	handlers := map[string]*v3Handler{}
	for _, service := range services {
		path := v3Path + service.RootPath()
		document, err := buildV3(path, service, config)
		if err != nil {
			return nil, fmt.Errorf("build %s: %w", path, err)
		}
		handlers[service.RootPath()[1:]] = newV3Handler(path, document)
	}
	return handlers, nil
}

func serveIndex(w http.ResponseWriter, handlers map[string]*v3Handler) {
	index := handler3.OpenAPIV3Discovery{Paths: make(map[string]handler3.OpenAPIV3DiscoveryGroupVersion, len(handlers))}
	for name, h := range handlers {
		index.Paths[name] = handler3.OpenAPIV3DiscoveryGroupVersion{ServerRelativeURL: h.url}
	}
	w.Header().Set("Content-Type", jsonType)
	_ = json.NewEncoder(w).Encode(index) // an in-memory write to the aggregator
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
