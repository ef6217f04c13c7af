// Package unexported reads fields that upstream's types do not export. A field that was renamed or has another type gives
// an error.
package unexported

import (
	"fmt"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/util/managedfields"
)

// Reader reads fields, which must no longer be written. It keeps the first error.
type Reader struct{ Err error }

// Field returns the field of root at a path of names with dots between them. It follows pointers and interfaces.
func Field[T any](r *Reader, root any, path string) (result T) {
	value := reflect.ValueOf(root)
	for name := range strings.SplitSeq(path, ".") {
		value = exposedField(value, name)
	}
	if value.IsValid() {
		if result, ok := reflect.TypeAssert[T](value); ok {
			return result
		}
		if value.CanAddr() {
			if result, ok := reflect.TypeAssert[T](value.Addr()); ok {
				return result
			}
		}
	}
	if r.Err == nil {
		r.Err = fmt.Errorf("%T has no field %s of the type %s", root, path, reflect.TypeFor[T]())
	}
	return result
}

// TypeConverter returns the converter of one of upstream's field managers, whose schema would be costly to build again.
func TypeConverter(r *Reader, manager *managedfields.FieldManager) managedfields.TypeConverter {
	return Field[managedfields.TypeConverter](r, manager, "fieldManager.fieldManager.fieldManager.typeConverter")
}

// exposedField returns the zero Value if there is no such field.
func exposedField(value reflect.Value, name string) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	if value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	if !value.CanAddr() {
		copied := reflect.New(value.Type()).Elem()
		copied.Set(value)
		value = copied
	}
	field := value.FieldByName(name)
	if !field.IsValid() {
		return field
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}
