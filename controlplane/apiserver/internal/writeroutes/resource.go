package writeroutes

import (
	"net/http"
	"reflect"

	"github.com/emicklei/go-restful/v3"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/deprecation"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/metrics"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/component-base/version"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// resource serves the writes of one resource or of its status.
type resource struct {
	scope    handlers.RequestScope
	registry rest.Patcher
	admit    admission.Interface
	handlers map[string]restful.RouteFunction // by method

	// layout is nil for a kind whose objects must be validated against the schema. It gets no shortcut that needs them.
	layout    *structLayout
	converter managedfields.TypeConverter
	// resetFields removes the fields that the registry ignores in a write.
	resetFields map[fieldpath.APIVersion]fieldpath.Filter
}

// newResource takes the scope of upstream's handlers. It returns nil for a resource that is left to them.
func newResource(scope handlers.RequestScope, admit admission.Interface) (*resource, error) {
	registry, ok := scope.TableConvertor.(rest.Patcher) // A scope's table convertor is its registry.
	if !ok {
		return nil, nil
	}
	example, err := scope.Creater.New(scope.Kind)
	if err != nil {
		return nil, err
	}
	example.GetObjectKind().SetGroupVersionKind(scope.Kind)
	major, minor, _ := deprecation.MajorMinor(version.Get()) // Upstream also ignores an unknown version.
	if deprecation.IsDeprecated(example, major, minor) {
		return nil, nil // Its routes add a warning and other metrics.
	}
	var fields unexported.Reader
	r := &resource{scope: scope, registry: registry, admit: admit, converter: unexported.TypeConverter(&fields, scope.FieldManager)}
	if fields.Err != nil {
		return nil, fields.Err
	}
	empty, err := r.converter.ObjectToTyped(example)
	if err != nil {
		return nil, err
	}
	if r.layout = newLayout(example, empty); r.layout != nil {
		r.converter = &structConverter{TypeConverter: r.converter, goType: reflect.TypeOf(example), empty: empty}
	}
	switch strategy := registry.(type) {
	case rest.ResetFieldsStrategy:
		r.resetFields = fieldpath.NewExcludeFilterSetMap(strategy.GetResetFields())
	case rest.ResetFieldsFilterStrategy:
		r.resetFields = strategy.GetResetFieldsFilter()
	}
	if r.scope.FieldManager, err = r.newFieldManager(r.converter); err != nil {
		return nil, err
	}
	r.handlers = map[string]restful.RouteFunction{}
	r.handle(http.MethodPut, r.put)
	r.handle(http.MethodPatch, r.patch)
	if _, ok := registry.(rest.Creater); ok {
		r.handle(http.MethodPost, r.post)
	}
	return r, nil
}

func (r *resource) newFieldManager(converter managedfields.TypeConverter) (*managedfields.FieldManager, error) {
	s := &r.scope
	return managedfields.NewDefaultFieldManager(converter, s.UnsafeConvertor, s.Defaulter, s.Creater, s.Kind, s.HubGroupVersion, s.Subresource, r.resetFields)
}

func (r *resource) handle(method string, handler http.HandlerFunc) {
	name := r.scope.Resource
	r.handlers[method] = metrics.InstrumentRouteFunc(method, name.Group, name.Version, name.Resource, r.scope.Subresource, "resource",
		metrics.APIServerComponent, false, "", func(req *restful.Request, resp *restful.Response) { handler(resp.ResponseWriter, req.Request) })
}

func (r *resource) post(resp http.ResponseWriter, req *http.Request) {
	w := r.newWrite(req)
	handlers.CreateResource(w, &r.scope, w)(resp, req)
}

func (r *resource) put(resp http.ResponseWriter, req *http.Request) {
	w, update := r.newWrite(req), &updateShortcut{resource: r}
	w.shortcut = update
	handlers.UpdateResource(updateRegistry{w, update}, &r.scope, w)(resp, req)
}

func (r *resource) patch(resp http.ResponseWriter, req *http.Request) {
	w, scope, patchType := r.newWrite(req), r.scope, types.PatchType(req.Header.Get("Content-Type"))
	switch body, complete := requestlimits.PeekBody(req, scope.MaxRequestBodyBytes); {
	case !complete:
	case patchType == types.ApplyYAMLPatchType:
		w.shortcut = r.newApplyShortcut(req, body, &scope)
	default:
		w.shortcut = r.newPatchShortcut(patchType, body, &scope)
	}
	handlers.PatchResource(w, &scope, w, []string{string(patchType)})(resp, req)
}
