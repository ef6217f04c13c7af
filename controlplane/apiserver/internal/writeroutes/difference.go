package writeroutes

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
)

// dropEqualFields removes from two structs the composite fields that are equal in both, which leaves the paths of their
// differences as they are. It reports whether the structs are equal. It
// writes only to the structs themselves, so they may be shallow copies.
func (l *structLayout) dropEqualFields(a, b reflect.Value) (equal bool) {
	equal = true
	for i := range l.fields {
		f := &l.fields[i]
		x, y := a.FieldByIndex(f.index), b.FieldByIndex(f.index)
		switch {
		case !f.composite:
			equal = equal && equalScalars(x, y)
		case f.dropEqualParts(x, y):
			x.SetZero()
			y.SetZero()
		default:
			equal = false
		}
	}
	return equal
}

func equalScalars(a, b reflect.Value) bool { return reflect.Indirect(a).Equal(reflect.Indirect(b)) }

func (f *fieldLayout) dropEqualParts(a, b reflect.Value) (equal bool) {
	if a.Kind() != reflect.Struct && (a.IsNil() || b.IsNil()) {
		return a.IsNil() && b.IsNil()
	}
	switch {
	case f.nested != nil && a.Kind() == reflect.Pointer:
		a.Set(copyPointee(a))
		b.Set(copyPointee(b))
		return f.nested.dropEqualFields(a.Elem(), b.Elem())
	case f.nested != nil:
		return f.nested.dropEqualFields(a, b)
	case f.item != nil:
		return f.dropEqualPartsOfItems(a, b)
	}
	x, y := a.Addr().Interface(), b.Addr().Interface()
	switch x := x.(type) {
	case *map[string]string:
		return dropEqualEntries(x, y.(*map[string]string), func(a, b string) bool { return a == b })
	case *map[string][]byte:
		return dropEqualEntries(x, y.(*map[string][]byte), func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) })
	}
	return reflect.DeepEqual(x, y)
}

// dropEqualPartsOfItems leaves lists alone unless the field manager would compare their items by position.
func (f *fieldLayout) dropEqualPartsOfItems(a, b reflect.Value) (equal bool) {
	if a.Len() != b.Len() {
		return false
	}
	for i := range a.Len() {
		if slices.ContainsFunc(f.keys, func(key fieldLayout) bool {
			return !equalScalars(a.Index(i).FieldByIndex(key.index), b.Index(i).FieldByIndex(key.index))
		}) {
			return false
		}
	}
	for _, list := range []reflect.Value{a, b} {
		list.Set(reflect.AppendSlice(reflect.MakeSlice(list.Type(), 0, list.Len()), list))
	}
	equal = true
	for i := range a.Len() {
		equal = f.item.dropEqualFields(a.Index(i), b.Index(i)) && equal
	}
	return equal
}

// dropEqualEntries keeps one equal key, without its value, because JSON would omit an empty map.
func dropEqualEntries[V any](a, b *map[string]V, equalValues func(V, V) bool) (equal bool) {
	var equalKey *string
	differentFrom := func(entries, others map[string]V) map[string]V {
		different := map[string]V{}
		for key, value := range entries {
			if other, ok := others[key]; !ok || !equalValues(value, other) {
				different[key] = value
			} else if equalKey == nil {
				equalKey = new(key)
			}
		}
		return different
	}
	if maps.EqualFunc(*a, *b, equalValues) {
		return true
	}
	*a, *b = differentFrom(*a, *b), differentFrom(*b, *a)
	if equalKey != nil {
		var zero V
		(*a)[*equalKey], (*b)[*equalKey] = zero, zero
	}
	return false
}
