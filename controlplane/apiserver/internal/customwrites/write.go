package customwrites

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/registry/generic/registry"
	"k8s.io/apiserver/pkg/registry/rest"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/applyjson"
)

// write is the registry of one request: a copy of upstream's, whose callbacks share the request's state.
type write struct {
	registry.Store
	route  *route
	hidden hiddenFieldSets
	// applyBody is nil unless the handler has got a stub as the request's body.
	applyBody *applyjson.Body
	// live and updated are the objects of the current attempt to update. A conflict in the store causes another attempt.
	live, updated runtime.Object
}

func newWrite(r *route) *write {
	w := &write{Store: *r.store, route: r, hidden: hiddenFieldSets{}}
	w.CreateStrategy = createStrategy{r.store.CreateStrategy, w}
	w.UpdateStrategy = updateStrategy{r.store.UpdateStrategy, w}
	return w
}

func (w *write) newFieldManager(isApply bool) (*managedfields.FieldManager, error) {
	var types managedfields.TypeConverter = &applyConverter{write: w}
	if !isApply {
		types = &updateConverter{write: w, originals: map[*typed.TypedValue]runtime.Object{}}
	}
	scope := &w.route.scope
	return managedfields.NewDefaultCRDFieldManager(types, sameVersionConvertor{scope.Convertor}, scope.Defaulter, scope.Creater,
		scope.Kind, scope.HubGroupVersion, scope.Subresource, w.route.resetFields)
}

// Update implements rest.Updater.
func (w *write) Update(ctx context.Context, name string, info rest.UpdatedObjectInfo, admitCreate rest.ValidateObjectFunc,
	admitUpdate rest.ValidateObjectUpdateFunc, mayCreate bool, options *metav1.UpdateOptions,
) (runtime.Object, bool, error) {
	if w.applyBody != nil {
		audit.LogRequestPatch(ctx, w.applyBody.Text) // The handler has just recorded the stub.
	}
	// Validating admission is the registry's last step before it stores or deletes the object. It gets copies.
	restoreAndAdmit := func(ctx context.Context, updated, live runtime.Object) error {
		w.hidden.restore(updated, live, w.updated, w.live)
		return admitUpdate(ctx, updated, live)
	}
	mayCreate = mayCreate && w.route.scope.Subresource == ""
	return w.Store.Update(ctx, name, updatedObjectInfo{info, w}, admitCreate, restoreAndAdmit, mayCreate, options)
}

// updatedObjectInfo wraps the steps of upstream's handler: the patch, the field manager and mutating admission.
type updatedObjectInfo struct {
	rest.UpdatedObjectInfo
	write *write
}

func (i updatedObjectInfo) UpdatedObject(ctx context.Context, live runtime.Object) (runtime.Object, error) {
	w := i.write
	w.live = live
	updated, err := i.UpdatedObjectInfo.UpdatedObject(ctx, live)
	if err != nil {
		return nil, err
	}
	w.updated = updated
	w.hidden.hide(updated)
	w.hidden.hide(live)
	return updated, nil
}

// hidingAdmission hides the managed fields as soon as the mutating plugins have seen them.
type hidingAdmission struct {
	admissionChain
	write *write
}

func (a hidingAdmission) Admit(ctx context.Context, attributes admission.Attributes, interfaces admission.ObjectInterfaces) error {
	if err := a.admissionChain.Admit(ctx, attributes, interfaces); err != nil {
		return err
	}
	a.write.hidden.hide(attributes.GetObject())
	return nil
}

type createStrategy struct {
	rest.RESTCreateStrategy
	write *write
}

func (s createStrategy) Validate(ctx context.Context, object runtime.Object) field.ErrorList {
	r := s.write.route
	if r.validator.accepts(ctx, contentOf(object), nil) && len(r.remainingCreateChecks.Validate(ctx, object)) == 0 {
		return nil
	}
	s.write.hidden.restore(object) // An error can quote the metadata.
	return s.RESTCreateStrategy.Validate(ctx, object)
}

// Canonicalize is the last step that gets the new object itself before it is stored.
func (s createStrategy) Canonicalize(object runtime.Object) {
	s.write.hidden.restore(object)
	s.RESTCreateStrategy.Canonicalize(object)
}

type updateStrategy struct {
	rest.RESTUpdateStrategy
	write *write
}

func (s updateStrategy) ValidateUpdate(ctx context.Context, object, old runtime.Object) field.ErrorList {
	r := s.write.route
	if r.validator.accepts(ctx, contentOf(object), contentOf(old)) && len(r.remainingUpdateChecks.ValidateUpdate(ctx, object, old)) == 0 {
		return nil
	}
	s.write.hidden.restore(object, old)
	return s.RESTUpdateStrategy.ValidateUpdate(ctx, object, old)
}
