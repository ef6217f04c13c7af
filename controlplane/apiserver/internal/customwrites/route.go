package customwrites

import (
	"errors"
	"maps"
	"net/http"
	"strings"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/waitgroup"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/metrics"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/registry/generic/registry"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/server/filters"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/applyjson"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/unexported"
)

// route serves the writes to one version of a custom resource, or to one of its subresources. It is immutable.
type route struct {
	scope     handlers.RequestScope
	store     *registry.Store
	scale     *customresource.ScaleREST // nil except for the scale subresource
	admission admissionChain
	// requests delays the removal of the storage after a change of the CRD.
	requests *waitgroup.SafeWaitGroup

	types       managedfields.TypeConverter
	validTypes  check
	resetFields map[fieldpath.APIVersion]fieldpath.Filter

	validator validator
	// These are upstream's strategies without the checks that validator runs.
	remainingCreateChecks rest.RESTCreateStrategy
	remainingUpdateChecks rest.RESTUpdateStrategy
}

// routes maps a subresource to its route. The resource itself has the empty name.
type routes map[string]*route

// newRoutes builds the routes of one version from what upstream has built to serve a CRD. That may be an older
// definition than the current one, so the result is empty if it does not serve the version without a warning.
func newRoutes(servingInfo any, version string, admission admissionChain) (routes, error) {
	var r unexported.Reader
	definition := unexported.Field[*apiextensionsv1.CustomResourceDefinitionSpec](&r, servingInfo, "spec")
	storages := unexported.Field[map[string]customresource.CustomResourceStorage](&r, servingInfo, "storages")
	scope := unexported.Field[map[string]*handlers.RequestScope](&r, servingInfo, "requestScopes")[version]
	if r.Err != nil || currentVersion(definition, version) == nil {
		return nil, r.Err
	}
	store := storages[version].CustomResource.Store
	if _, ok := store.UpdateStrategy.(rest.DeclarativeValidationStrategy); ok {
		return nil, errors.New("the strategy has declarative validation, which its wrapper would hide")
	}
	strategy := store.CreateStrategy
	structural := unexported.Field[*structuralschema.Structural](&r, strategy, "structuralSchema")
	if structural != nil && structural.XMapType != nil { // An apply replaces every field of an atomic object.
		return nil, nil
	}
	remaining := customresource.NewStrategy(scope.Typer, strategy.NamespaceScoped(), scope.Kind, nil, nil, listsAndEmbeddedResources(structural),
		unexported.Field[*apiextensions.CustomResourceSubresourceStatus](&r, strategy, "status"),
		unexported.Field[*apiextensions.CustomResourceSubresourceScale](&r, strategy, "scale"), nil)
	resource := route{
		scope: *scope, store: store, admission: admission,
		requests:    unexported.Field[*waitgroup.SafeWaitGroup](&r, servingInfo, "waitGroup"),
		types:       unexported.TypeConverter(&r, scope.FieldManager),
		validTypes:  newCheck(),
		resetFields: fieldpath.NewExcludeFilterSetMap(store.GetResetFields()),
		validator: validator{
			schema: unexported.Field[*spec.Schema](&r, strategy, "validator.schemaValidator.schema"),
			rules:  withCachedSchemas(&r, unexported.Field[*cel.Validator](&r, strategy, "celValidator")),
			valid:  newCheck(),
		},
		remainingCreateChecks: remaining, remainingUpdateChecks: remaining,
	}
	resource.scope.Serializer = newSerializer(scope.Serializer, scope.Kind)
	built := routes{"": &resource}
	if storages[version].Status != nil {
		status := resource
		status.scope.Subresource = "status"
		status.store = unexported.Field[*registry.Store](&r, storages[version].Status, "store")
		status.resetFields = fieldpath.NewExcludeFilterSetMap(statusResetFields(storages))
		status.remainingUpdateChecks = customresource.NewStatusStrategy(remaining)
		built["status"] = &status
	}
	scaleScope := unexported.Field[map[string]*handlers.RequestScope](&r, servingInfo, "scaleRequestScopes")[version]
	if storages[version].Scale != nil && scaleScope != nil {
		scale := resource
		scale.scope, scale.scale = *scaleScope, storages[version].Scale
		scale.store = unexported.Field[*registry.Store](&r, scale.scale, "store")
		built["scale"] = &scale
	}
	if r.Err != nil {
		return nil, r.Err
	}
	return built, nil
}

func statusResetFields(storages map[string]customresource.CustomResourceStorage) map[fieldpath.APIVersion]*fieldpath.Set {
	fields := map[fieldpath.APIVersion]*fieldpath.Set{}
	for _, s := range storages {
		if s.Status != nil {
			maps.Copy(fields, s.Status.GetResetFields())
		}
	}
	return fields
}

func (r *route) serve(response http.ResponseWriter, req *http.Request, info *request.RequestInfo) {
	newHandler := r.newObjectHandler
	if r.scale != nil {
		newHandler = r.newScaleHandler
	}
	serve, err := newHandler(req, info.Verb)
	if err != nil {
		responsewriters.InternalError(response, req, err)
		return
	}
	serve = metrics.InstrumentHandlerFunc(strings.ToUpper(info.Verb), info.APIGroup, info.APIVersion, info.Resource, info.Subresource,
		metrics.CleanScope(info), metrics.APIServerComponent, false, "", serve)
	isLongRunning := func(*http.Request, *request.RequestInfo) bool { return false }
	filters.WithWaitGroup(serve, isLongRunning, r.requests).ServeHTTP(response, req)
}

// newObjectHandler returns the handler of one write to an object or to its status. It may replace the request's body.
func (r *route) newObjectHandler(req *http.Request, verb string) (http.HandlerFunc, error) {
	w := newWrite(r)
	scope := r.scope
	isApply := verb == "patch" && strings.HasPrefix(req.Header.Get("Content-Type"), "application/apply-patch")
	if isApply && req.Header.Get("Content-Type") == string(types.ApplyYAMLPatchType) {
		if text, complete := requestlimits.PeekBody(req, scope.MaxRequestBodyBytes); complete {
			w.applyBody = applyjson.Replace(req, text, scope.Kind)
		}
	}
	fieldManager, err := w.newFieldManager(isApply)
	if err != nil {
		return nil, err
	}
	scope.FieldManager = fieldManager

	switch verb {
	case "create":
		return handlers.CreateResource(w, &scope, hidingAdmission{r.admission, w}), nil
	case "update":
		return handlers.UpdateResource(w, &scope, hidingAdmission{r.admission, w}), nil
	}
	return handlers.PatchResource(w, &scope, hidingAdmission{r.admission, w}, patchTypes()), nil
}

func patchTypes() []string {
	supported := []string{string(types.JSONPatchType), string(types.MergePatchType), string(types.ApplyYAMLPatchType)}
	if feature.DefaultFeatureGate.Enabled(features.CBORServingAndStorage) {
		return append(supported, string(types.ApplyCBORPatchType))
	}
	return supported
}
