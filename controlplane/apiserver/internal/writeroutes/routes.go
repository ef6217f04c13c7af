// Package writeroutes lowers the cost of managed fields in the most frequent writes.
//
// For each write, upstream validates the old and the new object against a schema that was generated from their own Go
// type. For a status write, it also compares the specs and then discards that difference. A type converter can skip
// both, but upstream's server has no option for one. This package therefore runs upstream's route installer again with
// such a converter. The handlers, registries, API validation, admission and metrics remain upstream's.
package writeroutes

import (
	"fmt"
	"net/http"
	"path"
	"strings"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apiserver/pkg/endpoints"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
)

// Routes holds the handlers that replace those of the server's routes.
type Routes map[routeID]restful.RouteFunction

type routeID struct{ method, pathTemplate string }

// New builds the handlers for the server of the built-in API groups, whose completed configuration is c. storage must
// return the storage that the server already uses.
func New(c *server.Config, storage generic.RESTOptionsGetter) (Routes, error) {
	converter, err := newUpstreamConverter(c.OpenAPIV3Config)
	if err != nil {
		return nil, fmt.Errorf("build the schema for managed fields: %w", err)
	}
	routes := Routes{}
	for _, r := range resources {
		if !c.MergedResourceConfig.ResourceEnabled(r.name) {
			continue
		}
		if err := routes.add(r, c, storage, converter); err != nil {
			return nil, fmt.Errorf("build the write routes of %s: %w", r.name.Resource, err)
		}
	}
	return routes, nil
}

// Replace returns the route to use for a request that the server's router has matched with route.
func (routes Routes) Replace(route *restful.Route, contentType string) *restful.Route {
	handler := routes[routeID{route.Method, route.Path}]
	if handler == nil || !isUpdateOperation(route.Method, types.PatchType(contentType)) {
		return route
	}
	replaced := *route
	replaced.Function = handler
	return &replaced
}

// isUpdateOperation reports whether a request is certainly a write other than server-side apply.
func isUpdateOperation(method string, patch types.PatchType) bool {
	if method == http.MethodPatch {
		return patch == types.StrategicMergePatchType || patch == types.MergePatchType || patch == types.JSONPatchType
	}
	return method == http.MethodPost || method == http.MethodPut
}

func (routes Routes) add(r resource, c *server.Config, storage generic.RESTOptionsGetter, upstream managedfields.TypeConverter) error {
	all, err := r.newRegistries(storage)
	if err != nil {
		return err
	}
	for subresource, kind := range r.kinds {
		installer := newInstaller(c, r.name.GroupVersion())
		// A subresource can only be installed together with its parent.
		installer.Storage = map[string]rest.Storage{r.name.Resource: all[""], path.Join(r.name.Resource, subresource): all[subresource]}
		if installer.TypeConverter, err = newStructConverter(upstream, installer.GroupVersion.WithKind(kind), subresource); err != nil {
			return err
		}
		container := restful.NewContainer()
		if _, _, err := installer.InstallREST(container); err != nil {
			return err
		}
		for _, route := range container.RegisteredWebServices()[0].Routes() {
			if strings.HasSuffix(route.Path, subresource) {
				routes[routeID{route.Method, route.Path}] = route.Function
			}
		}
	}
	return nil
}

func newInstaller(c *server.Config, version schema.GroupVersion) *endpoints.APIGroupVersion {
	scheme, root := legacyscheme.Scheme, server.APIGroupPrefix
	if version.Group == "" {
		root = server.DefaultLegacyAPIPrefix
	}
	group := server.NewDefaultAPIGroupInfo(version.Group, scheme, legacyscheme.ParameterCodec, legacyscheme.Codecs)
	return &endpoints.APIGroupVersion{
		Root: root, GroupVersion: version, OptionsExternalVersion: group.OptionsExternalVersion,
		Serializer: group.NegotiatedSerializer, ParameterCodec: group.ParameterCodec, Namer: meta.NewAccessor(),
		Typer: scheme, Creater: scheme, Defaulter: scheme, Convertor: scheme, ConvertabilityChecker: scheme,
		UnsafeConvertor: runtime.UnsafeObjectConvertor(scheme), EquivalentResourceRegistry: registeredResources{c.EquivalentResourceRegistry},
		Admit: c.AdmissionControl, Authorizer: c.Authorization.Authorizer, MaxRequestBodyBytes: c.MaxRequestBodyBytes,
	}
}

// registeredResources keeps the installer from registering the server's resources a second time.
type registeredResources struct {
	runtime.EquivalentResourceMapper
}

func (registeredResources) RegisterKindFor(schema.GroupVersionResource, string, schema.GroupVersionKind) {
}
