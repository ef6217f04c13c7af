package apiserver

import (
	"fmt"
	"net/http"

	listers "k8s.io/apiextensions-apiserver/pkg/client/listers/apiextensions/v1"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/openapidocs"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// replaceCRDOpenAPI lets openapidocs serve the OpenAPI v3 documents of CRDs. It must run after PrepareRun, which installs
// upstream's handlers, and before the post-start hooks.
func (s *Server) replaceCRDOpenAPI() error {
	delegate := s.front.GenericAPIServer.NextDelegate().NextDelegate()
	extensions, ok := delegate.(*genericapiserver.GenericAPIServer)
	if !ok {
		return fmt.Errorf("the server of CRDs has the unexpected type %T", delegate)
	}
	crds, err := crdListerOf(extensions)
	if err != nil {
		return err
	}
	extensions.OpenAPIV3VersionedService = nil // Upstream then does not start its controller.
	handler := extensions.Handler
	return openapidocs.InstallCRDs(handler.NonGoRestfulMux, handler.GoRestfulContainer.RegisteredWebServices(), s.generic.OpenAPIV3Config, crds, s.settings.Version)
}

// crdListerOf returns the lister of upstream's handler of custom resources. Upstream does not export its informer, and a
// second one would decode and hold every CRD again.
func crdListerOf(extensions *genericapiserver.GenericAPIServer) (listers.CustomResourceDefinitionLister, error) {
	var r unexported.Reader
	handler := unexported.Field[map[string]http.Handler](&r, extensions.Handler.NonGoRestfulMux, "pathToHandler")["/apis"]
	lister := unexported.Field[listers.CustomResourceDefinitionLister](&r, handler, "crdLister")
	return lister, r.Err
}
