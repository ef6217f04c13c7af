package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v2"
)

// checkSingleDocument rejects content after the first YAML document, which would be ignored. Empty documents are
// allowed.
func checkSingleDocument(b []byte) error {
	d := yaml.NewDecoder(bytes.NewReader(b))
	for first := true; ; first = false {
		var content any
		err := d.Decode(&content)
		switch {
		case errors.Is(err, io.EOF), first && err != nil: // the main parser reports this error better
			return nil
		case err != nil:
			return fmt.Errorf("something follows the end of the YAML document: %w", err)
		case !first && content != nil:
			return errors.New("a second YAML document follows a line of ---: put all keys into one")
		}
	}
}

// checkTypes reports the values in a JSON document that do not fit the type t, using the configuration file's terms.
func checkTypes(document []byte, t reflect.Type) error {
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return err
	}
	return errors.Join(typeErrors("", v, t)...)
}

func typeErrors(key string, v any, t reflect.Type) []error {
	if v == nil { // a key without a value has its default
		return nil
	}
	want := ""
	var nested []error
	switch {
	case t == reflect.TypeFor[Value]():
		switch v.(type) {
		case string, json.Number:
		default:
			want = "a quantity such as 2 or 4Gi"
		}
	case t.Kind() == reflect.Struct:
		m, ok := v.(map[string]any)
		if !ok {
			want = "a section: lines of KEY: VALUE"
		}
		for i := range t.NumField() {
			name := t.Field(i).Tag.Get("json")
			nested = append(nested, typeErrors(strings.TrimPrefix(key+"."+name, "."), m[name], t.Field(i).Type)...)
		}
	case t.Kind() == reflect.Map:
		m, ok := v.(map[string]any)
		if !ok {
			want = "a section: lines of KEY: VALUE"
		}
		for _, name := range slices.Sorted(maps.Keys(m)) {
			nested = append(nested, typeErrors(key+"."+name, m[name], t.Elem())...)
		}
	case t.Kind() == reflect.Slice:
		l, ok := v.([]any)
		if !ok {
			want = "a list: in [ ], or one item per line after a dash"
		}
		for i, e := range l {
			nested = append(nested, typeErrors(fmt.Sprintf("%s[%d]", key, i), e, t.Elem())...)
		}
	case t.Kind() == reflect.String:
		switch v.(type) {
		case string:
		case json.Number, bool:
			want = "text: put it in quotes"
		default:
			want = "text"
			if strings.HasPrefix(key, "taints[") {
				want = "text, KEY=VALUE:EFFECT"
			}
		}
	case t.Kind() == reflect.Bool:
		if _, ok := v.(bool); !ok {
			want = "true or false, without quotes"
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
