package objectlimits

import (
	"fmt"
	"reflect"

	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
)

// maxSchemaErrors is the number of errors up to which the validator of custom resources is fast. It compares each error
// with all earlier ones, so its result cannot simply be cut.
const maxSchemaErrors = 5000

// manySchemaErrors returns the first errors of a custom resource that has more than maxSchemaErrors, and otherwise nil.
// If the old object has that many too, it returns nil, because an update may keep values that a newer schema forbids.
func manySchemaErrors(strategy rest.RESTCreateStrategy, object, old runtime.Object) field.ErrorList {
	errs := schemaErrors(strategy, object)
	if len(errs) <= maxSchemaErrors || len(schemaErrors(strategy, old)) > maxSchemaErrors {
		return nil
	}
	return append(errs[:maxErrors], omitted(fmt.Sprint("at least ", len(errs)-maxErrors)))
}

func schemaErrors(strategy rest.RESTCreateStrategy, object runtime.Object) field.ErrorList {
	custom, ok := object.(*unstructured.Unstructured)
	if !ok || reflect.ValueOf(strategy).Kind() != reflect.Struct {
		return nil
	}
	structural := reflect.ValueOf(strategy).FieldByName("structuralSchema") // The strategy does not export it.
	if !structural.IsValid() || structural.Type() != reflect.TypeFor[*schema.Structural]() || structural.IsNil() {
		return nil
	}
	var v piecewiseValidator
	v.validate(nil, custom.Object, (*schema.Structural)(structural.UnsafePointer()).ToKubeOpenAPI())
	return v.errs
}

// piecewiseValidator validates the small parts of a value one by one, and stops after maxSchemaErrors.
type piecewiseValidator struct{ errs field.ErrorList }

func (v *piecewiseValidator) validate(path *field.Path, value any, s *spec.Schema) {
	if s == nil || len(v.errs) > maxSchemaErrors {
		return
	}
	var size objectSize
	if size.addDecoded(value, 1, 0); size.elements <= harmlessElements {
		for _, err := range validate.NewSchemaValidator(s, nil, path.String(), strfmt.Default).Validate(value).Errors {
			v.errs = append(v.errs, field.Invalid(path, field.OmitValueType{}, err.Error()))
		}
		return
	}
	switch value := value.(type) {
	case []any:
		for i := 0; i < len(value) && s.Items != nil; i++ {
			v.validate(path.Index(i), value[i], s.Items.Schema)
		}
	case map[string]any:
		for key, member := range value {
			if property, ok := s.Properties[key]; ok {
				v.validate(path.Child(key), member, &property)
			} else if s.AdditionalProperties != nil {
				v.validate(path.Child(key), member, s.AdditionalProperties.Schema)
			}
		}
	}
}
