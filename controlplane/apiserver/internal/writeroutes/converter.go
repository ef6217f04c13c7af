package writeroutes

import (
	"reflect"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
	"sigs.k8s.io/structured-merge-diff/v6/value"
)

// structConverter prepares the Go structs of one kind for the field manager's comparison of an old and a new object.
// It is unfit for server-side apply, which builds the object to store from the converted values.
type structConverter struct {
	managedfields.TypeConverter // for all other objects
	goType                      reflect.Type
	empty                       *typed.TypedValue // carries the schema of goType
	omitSpec                    bool
}

func newStructConverter(upstream managedfields.TypeConverter, kind schema.GroupVersionKind, subresource string) (*structConverter, error) {
	object, err := legacyscheme.Scheme.New(kind)
	if err != nil {
		return nil, err
	}
	object.GetObjectKind().SetGroupVersionKind(kind)
	empty, err := upstream.ObjectToTyped(object)
	return &structConverter{TypeConverter: upstream, goType: reflect.TypeOf(object), empty: empty, omitSpec: subresource == "status"}, err
}

func (c *structConverter) ObjectToTyped(object runtime.Object, options ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if reflect.TypeOf(object) != c.goType {
		return c.TypeConverter.ObjectToTyped(object, options...)
	}
	if c.omitSpec {
		shallowCopy := reflect.New(c.goType.Elem())
		shallowCopy.Elem().Set(reflect.ValueOf(object).Elem())
		shallowCopy.Elem().FieldByName("Spec").SetZero()
		object = shallowCopy.Interface().(runtime.Object)
	}
	fields, err := value.NewValueReflect(object)
	if err != nil {
		return nil, err
	}
	//nolint:staticcheck // Its replacement always validates, which takes longer than the comparison.
	return typed.AsTypedUnvalidated(fields, c.empty.Schema(), c.empty.TypeRef()), nil
}
