package peer

import (
	"reflect"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// Every field of a page, at any depth, is changed in turn.
func TestVersion_ChangesWithEveryField(t *testing.T) {
	var page consoleapi.Page
	seen := map[string]bool{versionOf(page): true}
	var change func(v reflect.Value, path string)
	change = func(v reflect.Value, path string) {
		switch k := v.Kind(); {
		case v.Type() == timeType:
			v.Set(reflect.ValueOf(time.Unix(1, 0)))
		case k == reflect.Struct:
			for field, value := range v.Fields() {
				change(value, path+"."+field.Name)
			}
			return
		case k == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			defer change(v.Elem(), path)
		case k == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			defer change(v.Index(0), path)
		case k == reflect.String:
			v.SetString("a")
		case k == reflect.Bool:
			v.SetBool(true)
		default:
			v.Set(reflect.ValueOf(1).Convert(v.Type()))
		}
		version := versionOf(page)
		if got, want := !seen[version], path != "Page.Time"; got != want {
			t.Errorf("a change of %s gives a new version: got %t, want %t", path, got, want)
		}
		seen[version] = true
	}
	change(reflect.ValueOf(&page).Elem(), "Page")
}
