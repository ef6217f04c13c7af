// Package fastequal speeds up upstream's equality.Semantic.DeepEqual, without changing its results. Importing it is enough.
//
// Each update compares the old and the new object several times: for its generation, in validation, and for the times of
// its managed fields. Upstream does a deferred call and a map lookup for every value, even for each byte of a Secret.
//
// The registered functions also replace the rules of DeepDerivative and DeepEqualWithNilDifferentFromEmpty, so call those
// only for unstructured objects, as upstream does.
package fastequal

import (
	"bytes"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/kubernetes/pkg/apis/core"
)

// upstream is equality.Semantic without the functions of this package.
var upstream = equality.Semantic.Copy()

// equality.Semantic has no lock, so it must be changed before any goroutine uses it.
//
// Upstream also makes copies of it with another rule for one type, which would not apply inside a type that is registered
// here. The copy for node selectors compares only PersistentVolumes. The copy for managed fields compares validated objects,
// whose pod specs have none.
func init() {
	utilruntime.Must(equality.Semantic.AddFuncs(bytes.Equal, equal[core.PodSpec], equal[corev1.PodSpec]))
}

// equal is for a type whose values have no cycles.
func equal[T any](a, b T) bool { return equalValues(reflect.ValueOf(a), reflect.ValueOf(b)) }

// equalValues takes two values of the same type. An empty list or map equals nil.
func equalValues(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.String, reflect.Bool, reflect.Int32, reflect.Int64:
		return a.Equal(b)
	case reflect.Pointer:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() && b.IsNil()
		}
		return equalValues(a.Elem(), b.Elem())
	case reflect.Slice:
		return a.Len() == b.Len() && equalParts(a, b, a.Len(), reflect.Value.Index)
	case reflect.Map:
		return a.Len() == b.Len() && hasEntriesOf(a, b)
	case reflect.Struct:
		if rule, ok := upstream.Equalities[a.Type()]; ok {
			return rule.Call([]reflect.Value{a, b})[0].Bool()
		}
		return equalParts(a, b, a.NumField(), reflect.Value.Field)
	}
	return upstream.DeepEqual(a.Interface(), b.Interface())
}

func equalParts(a, b reflect.Value, count int, part func(reflect.Value, int) reflect.Value) bool {
	for i := range count {
		if !equalValues(part(a, i), part(b, i)) {
			return false
		}
	}
	return true
}

func hasEntriesOf(a, b reflect.Value) bool {
	for entries := b.MapRange(); entries.Next(); {
		if value := a.MapIndex(entries.Key()); !value.IsValid() || !equalValues(value, entries.Value()) {
			return false
		}
	}
	return true
}
