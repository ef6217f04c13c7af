package writeroutes

import (
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
	"sigs.k8s.io/structured-merge-diff/v6/value"
)

// structConverter prepares the Go structs of one kind for the field manager. It does not validate them against the schema,
// which was generated from their own type.
type structConverter struct {
	managedfields.TypeConverter // for all other objects
	goType                      reflect.Type
	empty                       *typed.TypedValue // carries the schema of goType
}

func (c *structConverter) ObjectToTyped(o runtime.Object, options ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if reflect.TypeOf(o) != c.goType || !slices.Contains(options, typed.AllowDuplicates) {
		return c.TypeConverter.ObjectToTyped(o, options...)
	}
	fields, err := value.NewValueReflect(o)
	if err != nil {
		return nil, err
	}
	//nolint:staticcheck // Its replacement always validates, which takes longer than the comparison.
	return typed.AsTypedUnvalidated(fields, c.empty.Schema(), c.empty.TypeRef()), nil
}
