// Package writeroutes keeps the writes of built-in kinds from working on what they do not change.
//
// Upstream's handlers convert, validate and compare whole objects, and decode their managed fields twice. This package runs
// the same handlers, registries, admission and field manager, but gives them less input:
//
//   - A patch is applied to only the fields that it mentions (patch.go).
//   - The field manager compares only the fields that differ, and decodes only the entries that change (tracker.go).
//   - An apply decodes its body once, and skips the search for fields to remove if there are none (apply.go).
//
// Each shortcut checks its preconditions and its result. If a check or the handler fails before admission, the attempt is
// repeated without the shortcut, so every error is upstream's own (write.go).
package writeroutes

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/server"
)

// Routes replaces the handlers of a server's writes. Upstream shows its registries only to admission plugins, so Routes is
// also a plugin. It takes over a resource after upstream's handler has validated the first write to it.
type Routes struct {
	config    *server.Config
	resources sync.Map // resourceID to *resource, which is nil if upstream's handlers stay
}

type resourceID struct {
	schema.GroupVersionResource
	subresource string
}

// New adds its result to the admission plugins of c, which configures the server of the built-in API groups.
func New(c *server.Config) *Routes {
	routes := &Routes{config: c}
	c.AdmissionControl = admission.NewChainHandler(c.AdmissionControl, routes)
	return routes
}

// Handles implements admission.Interface.
func (*Routes) Handles(operation admission.Operation) bool {
	return operation == admission.Create || operation == admission.Update
}

// Validate implements admission.ValidationInterface, and admits everything.
func (routes *Routes) Validate(_ context.Context, _ admission.Attributes, o admission.ObjectInterfaces) error {
	scope, ok := o.(*handlers.RequestScope)
	if !ok || scope.Subresource != "" && scope.Subresource != "status" {
		return nil
	}
	id := resourceID{scope.Resource, scope.Subresource}
	if _, known := routes.resources.Load(id); known {
		return nil
	}
	r, err := newResource(*scope, routes.config.AdmissionControl)
	if err != nil {
		slog.Warn("the writes of a resource are slower than usual", "resource", scope.Resource.String(), "err", err)
	}
	routes.resources.LoadOrStore(id, r)
	return nil
}

// Replace returns the route to use for a request that the server's router has matched with route.
func (routes *Routes) Replace(route *restful.Route, contentType string) *restful.Route {
	if !isCommonWrite(route.Method, contentType) {
		return route
	}
	replaced := *route
	replaced.Function = func(req *restful.Request, resp *restful.Response) {
		handler := routes.handlerOf(req.Request)
		if handler == nil {
			handler = route.Function
		}
		handler(req, resp)
	}
	return &replaced
}

// isCommonWrite is false for a content type with a parameter, which lets tests reach upstream's handlers.
func isCommonWrite(method, contentType string) bool {
	if method != http.MethodPatch {
		return (method == http.MethodPost || method == http.MethodPut) && !strings.Contains(contentType, ";")
	}
	switch types.PatchType(contentType) {
	case types.StrategicMergePatchType, types.MergePatchType, types.JSONPatchType, types.ApplyYAMLPatchType:
		return true
	}
	return false
}

func (routes *Routes) handlerOf(req *http.Request) restful.RouteFunction {
	info, ok := request.RequestInfoFrom(req.Context())
	if !ok {
		return nil
	}
	name := schema.GroupVersionResource{Group: info.APIGroup, Version: info.APIVersion, Resource: info.Resource}
	known, _ := routes.resources.Load(resourceID{name, info.Subresource})
	if r, _ := known.(*resource); r != nil {
		return r.handlers[req.Method]
	}
	return nil
}
