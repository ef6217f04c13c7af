package customwrites

import (
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	goruntime "runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	listers "k8s.io/apiextensions-apiserver/pkg/client/listers/apiextensions/v1"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/server/mux"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

const (
	pathPrefix = "/apis/"
	// establishmentDelay is the age of a CRD up to which upstream delays creations.
	establishmentDelay = 2 * time.Second
)

// admissionChain is the admission of custom resources.
type admissionChain interface {
	admission.MutationInterface
	admission.ValidationInterface
}

// handler serves the ordinary writes of custom resources, and passes all other requests to upstream's handler.
type handler struct {
	upstream  http.Handler
	crds      listers.CustomResourceDefinitionLister
	admission admissionChain
	// servingInfos holds upstream's map from the UID of a CRD to what it has built to serve that CRD. Upstream replaces
	// the map when a CRD changes.
	servingInfos *atomic.Value
	routes       sync.Map // routesKey to routes
}

type routesKey struct {
	servingInfo weak.Pointer[byte]
	version     string
}

// Install wraps the handler of custom resources in the mux of the apiextensions server, which must not be serving yet.
func Install(paths *mux.PathRecorderMux) error {
	var r unexported.Reader
	upstream := unexported.Field[map[string]http.Handler](&r, paths, "prefixToHandler")[pathPrefix]
	h := &handler{
		upstream:     upstream,
		crds:         unexported.Field[listers.CustomResourceDefinitionLister](&r, upstream, "crdLister"),
		admission:    unexported.Field[admissionChain](&r, upstream, "admission"),
		servingInfos: unexported.Field[*atomic.Value](&r, upstream, "customStorage"),
	}
	if r.Err != nil {
		return fmt.Errorf("find the handler of custom resources: %w", r.Err)
	}
	paths.Unregister(pathPrefix)
	paths.HandlePrefix(pathPrefix, h)
	return nil
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if info, ok := request.RequestInfoFrom(r.Context()); ok && isWrite(info) {
		if route := h.routeOf(info); route != nil {
			route.serve(w, r, info)
			return
		}
	}
	h.upstream.ServeHTTP(w, r)
}

func isWrite(info *request.RequestInfo) bool {
	isUpdate := info.Verb == "update" || info.Verb == "patch"
	return info.IsResourceRequest && (info.Subresource == "" && (isUpdate || info.Verb == "create") || info.Subresource != "" && isUpdate)
}

// routeOf returns nil if upstream has to serve the request, as it does the first one after a change of the CRD.
func (h *handler) routeOf(info *request.RequestInfo) *route {
	crd, err := h.crds.Get(info.Resource + "." + info.APIGroup)
	if err != nil || !isSettled(crd) || !hasPath(&crd.Spec, info) {
		return nil
	}
	servingInfo := reflect.ValueOf(h.servingInfos.Load()).MapIndex(reflect.ValueOf(crd.UID))
	if !servingInfo.IsValid() {
		return nil
	}
	identity := (*byte)(servingInfo.UnsafePointer())
	key := routesKey{servingInfo: weak.Make(identity), version: info.APIVersion}
	if cached, ok := h.routes.Load(key); ok {
		return cached.(routes)[info.Subresource]
	}
	built, err := newRoutes(servingInfo.Interface(), key.version, h.admission)
	if err != nil {
		slog.Warn("writes of a custom resource take the slower path", "crd", crd.Name, "err", err)
	}
	cached, exists := h.routes.LoadOrStore(key, built)
	if !exists {
		goruntime.AddCleanup(identity, func(key routesKey) { h.routes.Delete(key) }, key)
	}
	return cached.(routes)[info.Subresource]
}

// isSettled reports whether a CRD is neither new nor being deleted.
func isSettled(crd *apiextensionsv1.CustomResourceDefinition) bool {
	established := apihelpers.FindCRDCondition(crd, apiextensionsv1.Established)
	return established != nil && established.Status == apiextensionsv1.ConditionTrue && time.Since(established.LastTransitionTime.Time) >= establishmentDelay &&
		crd.DeletionTimestamp.IsZero() && !apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.Terminating)
}

func hasPath(spec *apiextensionsv1.CustomResourceDefinitionSpec, info *request.RequestInfo) bool {
	version, isNamespaced := currentVersion(spec, info.APIVersion), spec.Scope == apiextensionsv1.NamespaceScoped
	if version == nil || isNamespaced != (info.Namespace != "") {
		return false
	}
	switch info.Subresource {
	case "status":
		return version.Subresources != nil && version.Subresources.Status != nil
	case "scale":
		return version.Subresources != nil && version.Subresources.Scale != nil
	}
	return info.Subresource == ""
}

// currentVersion returns nil unless the version is served and not deprecated.
func currentVersion(spec *apiextensionsv1.CustomResourceDefinitionSpec, name string) *apiextensionsv1.CustomResourceDefinitionVersion {
	for i := range spec.Versions {
		if v := &spec.Versions[i]; v.Name == name && v.Served && !v.Deprecated {
			return v
		}
	}
	return nil
}
