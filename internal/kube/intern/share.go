package intern

import (
	"maps"
	"reflect"

	corev1 "k8s.io/api/core/v1"
)

// shareEqualMemory makes v reuse the memory of sibling wherever their values are equal, and reports whether they are entirely
// equal. The caller must own all of v.
func shareEqualMemory(v, sibling reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		if v.String() != sibling.String() {
			return false
		}
	case reflect.Pointer:
		if v.IsNil() || sibling.IsNil() || v.UnsafePointer() == sibling.UnsafePointer() {
			return v.UnsafePointer() == sibling.UnsafePointer()
		}
		if !shareEqualMemory(v.Elem(), sibling.Elem()) {
			return false
		}
	case reflect.Slice:
		if !shareSliceMemory(v, sibling) {
			return false
		}
	case reflect.Map:
		if !equalMaps(v, sibling) {
			return false
		}
	case reflect.Struct:
		return shareStructMemory(v, sibling)
	case reflect.Interface:
		return v.IsNil() && sibling.IsNil()
	default:
		return v.Equal(sibling)
	}
	v.Set(sibling)
	return true
}

func shareSliceMemory(v, sibling reflect.Value) bool {
	if v.Len() == 0 || sibling.Len() == 0 {
		return v.IsNil() && sibling.IsNil()
	}
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return string(v.Bytes()) == string(sibling.Bytes())
	}
	all := v.Len() == sibling.Len()
	for i := range min(v.Len(), sibling.Len()) {
		all = shareEqualMemory(v.Index(i), sibling.Index(i)) && all
	}
	return all
}

func shareStructMemory(v, sibling reflect.Value) bool {
	all := true
	for i := range v.NumField() {
		f := v.Field(i)
		if !f.CanSet() { // A struct with unexported fields, such as a time or a quantity, is compared as a whole.
			return v.Comparable() && v.Equal(sibling)
		}
		all = shareEqualMemory(f, sibling.Field(i)) && all
	}
	return all
}

func equalMaps(v, sibling reflect.Value) bool {
	if v.Len() != sibling.Len() || v.Len() == 0 {
		return v.IsNil() && sibling.IsNil()
	}
	switch m := v.Interface().(type) {
	case map[string]string:
		return maps.Equal(m, sibling.Interface().(map[string]string))
	case corev1.ResourceList:
		return maps.Equal(m, sibling.Interface().(corev1.ResourceList))
	}
	return reflect.DeepEqual(v.Interface(), sibling.Interface())
}
