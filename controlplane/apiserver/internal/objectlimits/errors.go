package objectlimits

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/operation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/registry/rest"
)

// An answer has at most maxErrors errors, and no further one after maxErrorBytes.
const (
	maxErrors     = 100
	maxErrorBytes = 256 << 10
)

// refuseManyErrors prepares and validates a copy of the object as its registry will. It returns nil if there are few errors.
func (p Plugin) refuseManyErrors(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces, size objectSize) error {
	create, update := p.strategiesOf(a, o)
	if size.elements > maxSchemaErrors {
		if errs := manySchemaErrors(create, a.GetObject(), a.GetOldObject()); errs != nil {
			return apierrors.NewInvalid(a.GetKind().GroupKind(), a.GetName(), errs)
		}
	}
	object := a.GetObject().DeepCopyObject()
	metadata, err := meta.Accessor(object)
	if err != nil {
		return err
	}
	switch {
	case a.GetOperation() == admission.Create && create != nil:
		rest.FillObjectMetaSystemFields(metadata)
		if metadata.GetName() == "" && metadata.GetGenerateName() != "" {
			metadata.SetName(create.GenerateName(metadata.GetGenerateName()))
		}
		err = rest.BeforeCreate(trialCreate{create, trial{create}}, ctx, object)
	case a.GetOperation() == admission.Update && update != nil:
		old, accessErr := meta.Accessor(a.GetOldObject())
		if accessErr != nil {
			return accessErr
		}
		metadata.SetResourceVersion(old.GetResourceVersion())
		err = rest.BeforeUpdate(trialUpdate{update, trial{update}}, ctx, object, a.GetOldObject())
	}
	if !apierrors.IsInvalid(err) {
		return nil // The registry reports any other error.
	}
	return err
}

// trial is the last step of a strategy's validation, which gets the errors of all earlier steps.
type trial struct{ strategy runtime.ObjectTyper }

func (t trial) DeclarativeValidationConfig(ctx context.Context, object, old runtime.Object) rest.DeclarativeValidationConfig {
	if declarative, ok := t.strategy.(rest.DeclarativeValidationStrategy); ok {
		return declarative.DeclarativeValidationConfig(ctx, object, old)
	}
	return rest.DeclarativeValidationConfig{}
}

// ValidateDeclaratively returns errors only if there are too many. In that case it skips declarative validation, which
// would compare each error with all others.
func (t trial) ValidateDeclaratively(
	ctx context.Context, object, old runtime.Object, errs field.ErrorList, op operation.Type, config rest.DeclarativeValidationConfig,
) field.ErrorList {
	if declarative, ok := t.strategy.(rest.DeclarativeValidationStrategy); ok && len(errs) <= maxErrors {
		errs = declarative.ValidateDeclaratively(ctx, object, old, errs, op, config)
	}
	return cutErrors(errs)
}

// cutErrors returns nil for a list that needs no cut.
func cutErrors(errs field.ErrorList) field.ErrorList {
	bytes := 0
	for i, err := range errs {
		if i == maxErrors || bytes > maxErrorBytes {
			return append(errs[:i:i], omitted(fmt.Sprint(len(errs)-i)))
		}
		bytes += len(err.Error())
	}
	return nil
}

func omitted(count string) *field.Error {
	return &field.Error{Type: field.ErrorTypeTooMany, Field: "errors", BadValue: field.OmitValueType{}, Detail: count + " more are not shown"}
}

type trialCreate struct {
	rest.RESTCreateStrategy
	trial
}

func (trialCreate) WarningsOnCreate(context.Context, runtime.Object) []string { return nil }
func (trialCreate) Canonicalize(runtime.Object)                               {}

type trialUpdate struct {
	rest.RESTUpdateStrategy
	trial
}

func (trialUpdate) WarningsOnUpdate(context.Context, runtime.Object, runtime.Object) []string {
	return nil
}
func (trialUpdate) Canonicalize(runtime.Object) {}

var _, _ rest.DeclarativeValidationStrategy = trialCreate{}, trialUpdate{}
