package apiserver

import (
	"net/http"

	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	core "k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/probe"
	"k8s.io/kubernetes/pkg/registry/core/componentstatus"
)

const componentStatuses = "componentstatuses"

// componentCheck is the health check of one entry in componentstatuses.
type componentCheck func() error

func (c componentCheck) DoServerCheck() (probe.Result, string, error) {
	if err := c(); err != nil {
		return probe.Failure, "", err
	}
	return probe.Success, "ok", nil
}

// serveComponentStatuses makes c serve componentstatuses from checks. Upstream probes the local ports of separate component
// processes and has no option to change that. So its storage is served here with different checks, behind the usual
// authentication and authorization.
func serveComponentStatuses(c *genericapiserver.Config, checks map[string]func() error) {
	servers := map[string]componentstatus.Server{}
	for name, check := range checks {
		servers[name] = componentCheck(check)
	}
	storage := componentstatus.NewStorage(func() map[string]componentstatus.Server { return servers })
	scheme, kind := legacyscheme.Scheme, corev1.SchemeGroupVersion.WithKind("ComponentStatus")
	scope := &handlers.RequestScope{
		Namer:      handlers.ContextBasedNaming{Namer: runtime.Namer(apimeta.NewAccessor()), ClusterScoped: true},
		Serializer: legacyscheme.Codecs, ParameterCodec: legacyscheme.ParameterCodec,
		Creater: scheme, Convertor: scheme, UnsafeConvertor: runtime.UnsafeObjectConvertor(scheme), Defaulter: scheme, Typer: scheme,
		TableConvertor: storage, Resource: corev1.SchemeGroupVersion.WithResource(componentStatuses), Kind: kind,
		HubGroupVersion: core.SchemeGroupVersion, MetaGroupVersion: metav1.SchemeGroupVersion,
	}
	byVerb := map[string]http.HandlerFunc{"get": handlers.GetResource(storage, scope), "list": handlers.ListResource(storage, nil, scope, false, 0)}
	inside(c, func(api http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			i, ok := request.RequestInfoFrom(r.Context())
			if ok && i.IsResourceRequest && i.APIGroup == "" && i.Resource == componentStatuses && byVerb[i.Verb] != nil {
				warning.AddWarning(r.Context(), "", "v1 ComponentStatus is deprecated in v1.19+")
				byVerb[i.Verb](w, r)
				return
			}
			api.ServeHTTP(w, r)
		})
	})
}
