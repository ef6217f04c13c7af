package writeroutes

import (
	"reflect"
	"time"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// survivesJSON reports whether a part of a versioned object with a layout is certainly the same after it was encoded as JSON
// and decoded again. Protobuf can hold more, such as invalid UTF-8. An empty list or map does not count, because it can come
// back as nil.
func survivesJSON(value reflect.Value) bool {
	switch value.Kind() {
	case reflect.String:
		return utf8.ValidString(value.String())
	case reflect.Pointer:
		if value.IsNil() {
			return true
		}
		isTime := value.Type().Elem() == timeType || value.Type().Elem() == microTimeType
		return survivesJSON(value.Elem()) && (!isTime || !timeOf(value.Elem()).IsZero())
	case reflect.Slice:
		if value.Len() == 0 || value.Type().Elem().Kind() == reflect.Uint8 {
			return value.IsNil() || value.Len() > 0
		}
		for i := range value.Len() {
			if !survivesJSON(value.Index(i)) {
				return false
			}
		}
	case reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			if !survivesJSON(entries.Key()) || !survivesJSON(entries.Value()) {
				return false
			}
		}
		return value.IsNil() || value.Len() > 0
	case reflect.Struct:
		return structSurvivesJSON(value)
	}
	return true
}

func structSurvivesJSON(value reflect.Value) bool {
	switch value.Type() {
	case quantityType:
		return true
	case fieldsV1Type:
		return false
	case timeType, microTimeType:
		at := timeOf(value).UTC()
		return at.Year() >= 1 && at.Year() <= 9999
	case intOrStringType:
		v, _ := reflect.TypeAssert[intstr.IntOrString](value)
		return v == intstr.FromInt32(v.IntVal) || v == intstr.FromString(v.StrVal) && utf8.ValidString(v.StrVal)
	}
	for i := range value.NumField() {
		if !survivesJSON(value.Field(i)) {
			return false
		}
	}
	return true
}

// timeOf takes a Time or MicroTime.
func timeOf(value reflect.Value) time.Time {
	at, _ := reflect.TypeAssert[time.Time](value.Field(0))
	return at
}
