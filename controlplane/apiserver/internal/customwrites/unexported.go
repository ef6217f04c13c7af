package customwrites

import (
	"fmt"
	"reflect"
	"strings"
)

// fieldReader reads unexported fields of upstream's types, which must no longer be written. It keeps the first error.
type fieldReader struct{ err error }

// readField returns the field of root at a path of names with dots between them. It follows pointers and interfaces.
func readField[T any](r *fieldReader, root any, path string) (result T) {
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
	if r.err == nil {
		r.err = fmt.Errorf("%T has no field %s of the type %s", root, path, reflect.TypeFor[T]())
	}
	return result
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
