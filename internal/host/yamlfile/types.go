package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Descriptions has the expected form of values, such as "a quantity", for the errors of CheckTypes.
type Descriptions struct {
	// Scalars describes the types that decode themselves from a string or a number.
	Scalars map[reflect.Type]string
	// Items describes the items of lists of strings, by the list's key.
	Items map[string]string
}

// CheckTypes reports the values in a JSON document that do not fit the type t, using the configuration file's terms.
func CheckTypes(document []byte, t reflect.Type, forms Descriptions) error {
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return err
	}
	return errors.Join(forms.typeErrors("", v, t)...)
}

func (forms Descriptions) typeErrors(key string, v any, t reflect.Type) []error {
	if v == nil { // a key without a value has its default
		return nil
	}
	want := ""
	var nested []error
	switch {
	case forms.Scalars[t] != "":
		switch v.(type) {
		case string, json.Number:
		default:
			want = forms.Scalars[t]
		}
	case t.Kind() == reflect.Struct:
		m, ok := v.(map[string]any)
		var names []string
		for _, field := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name != "" && name != "-" {
				names = append(names, name)
			}
			nested = append(nested, forms.typeErrors(strings.TrimPrefix(key+"."+name, "."), m[name], field.Type)...)
		}
		if !ok {
			want = "a section: lines of KEY: VALUE"
		}
		if !ok && key != "" && len(names) > 0 {
			want += ", with the keys " + strings.Join(names, ", ")
		}
	case t.Kind() == reflect.Map:
		m, ok := v.(map[string]any)
		if !ok {
			want = "a section: lines of KEY: VALUE"
		}
		for _, name := range slices.Sorted(maps.Keys(m)) {
			nested = append(nested, forms.typeErrors(key+"."+name, m[name], t.Elem())...)
		}
	case t.Kind() == reflect.Slice:
		l, ok := v.([]any)
		if !ok {
			want = "a list: in [ ], or one item per line after a dash"
		}
		for i, e := range l {
			nested = append(nested, forms.typeErrors(fmt.Sprintf("%s[%d]", key, i), e, t.Elem())...)
		}
	case t.Kind() == reflect.String:
		switch v.(type) {
		case string:
		case json.Number, bool:
			want = "text: put it in quotes"
		default:
			want = "text"
			if list, _, _ := strings.Cut(key, "["); forms.Items[list] != "" {
				want = forms.Items[list]
			}
		}
	case t.Kind() == reflect.Bool:
		if _, ok := v.(bool); !ok {
			want = "true or false, without quotes"
		}
	case t.Kind() == reflect.Float32:
		if _, ok := v.(json.Number); !ok {
			want = "a number, without quotes"
		}
	case t.Kind() == reflect.Int:
		n, ok := v.(json.Number)
		if _, err := strconv.Atoi(string(n)); !ok || err != nil {
			want = "a whole number, without quotes"
		}
	}
	if want == "" {
		return nested
	}
	if key == "" {
		key = "the file"
	}
	text, _ := json.Marshal(v) // cannot fail: v was decoded from JSON
	return []error{fmt.Errorf("%s: %s should be %s", key, text, want)}
}
