package alike

import (
	"maps"
	"reflect"

	corev1 "k8s.io/api/core/v1"
)

// share makes v reuse the memory of sibling wherever their values are equal, and reports whether they are entirely
// equal. The caller must own all of v.
func share(v, like reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		if v.String() != like.String() {
			return false
		}
	case reflect.Pointer:
		if v.IsNil() || like.IsNil() || v.UnsafePointer() == like.UnsafePointer() {
			return v.UnsafePointer() == like.UnsafePointer()
		}
		if !share(v.Elem(), like.Elem()) {
			return false
		}
	case reflect.Slice:
		if !shareSlice(v, like) {
			return false
		}
	case reflect.Map:
		if !equalMaps(v, like) {
			return false
		}
	case reflect.Struct:
		return shareStruct(v, like)
	case reflect.Interface:
		return v.IsNil() && like.IsNil()
	default:
		return v.Equal(like)
	}
	v.Set(like)
	return true
}

func shareSlice(v, like reflect.Value) bool {
	if v.Len() == 0 || like.Len() == 0 {
		return v.IsNil() && like.IsNil()
	}
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return string(v.Bytes()) == string(like.Bytes())
	}
	all := v.Len() == like.Len()
	for i := range min(v.Len(), like.Len()) {
		all = share(v.Index(i), like.Index(i)) && all
	}
	return all
}

func shareStruct(v, like reflect.Value) bool {
	all := true
	for i := range v.NumField() {
		f := v.Field(i)
		if !f.CanSet() { // A struct with unexported fields, such as a time or a quantity, is compared as a whole.
			return v.Comparable() && v.Equal(like)
		}
		all = share(f, like.Field(i)) && all
	}
	return all
}

func equalMaps(v, like reflect.Value) bool {
	if v.Len() != like.Len() || v.Len() == 0 {
		return v.IsNil() && like.IsNil()
	}
	switch m := v.Interface().(type) {
	case map[string]string:
		return maps.Equal(m, like.Interface().(map[string]string))
	case corev1.ResourceList:
		return maps.Equal(m, like.Interface().(corev1.ResourceList))
	}
	return reflect.DeepEqual(v.Interface(), like.Interface())
}
