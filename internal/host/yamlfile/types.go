package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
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
	// Strict also reports unknown keys, and keys without a value.
	Strict bool
	// Misplaced says, by key, where the value of an unknown key belongs.
	Misplaced map[string]string
}

// CheckTypes reports the values in a JSON document that do not fit the type t, using the configuration file's terms.
// It joins the errors, each of which begins with its key.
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
	if v == nil && forms.Strict {
		return []error{fmt.Errorf("%s: the value is missing: write one ([] and {} are empty), or remove the line", key)}
	}
	if v == nil { // a key without a value has its default
		return nil
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	text := func() []byte {
		encoded, _ := json.Marshal(v) // cannot fail: v was decoded from JSON
		return encoded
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
	case isCustomScalar(t):
		if err := json.Unmarshal(text(), reflect.New(t).Interface()); err != nil {
			return []error{fmt.Errorf("%s: %w", key, err)}
		}
	case t.Kind() == reflect.Struct:
		m, ok := v.(map[string]any)
		var names []string
		for name, field := range Fields(t) {
			names = append(names, name)
			if value, isSet := m[name]; isSet {
				nested = append(nested, forms.typeErrors(joinKey(key, name), value, field.Type)...)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(m)) {
			if forms.Strict && !slices.Contains(names, name) {
				nested = append(nested, forms.unknownKeyError(key, name, names))
			}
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
	case reflect.Zero(t).CanFloat():
		n, _ := v.(json.Number)
		if _, err := strconv.ParseFloat(string(n), t.Bits()); err != nil {
			want = "a number, without quotes"
		}
	case reflect.Zero(t).CanInt():
		n, _ := v.(json.Number)
		if _, err := strconv.ParseInt(string(n), 10, t.Bits()); errors.Is(err, strconv.ErrRange) {
			want = "a smaller number"
		} else if err != nil {
			want = "a whole number, without quotes"
		}
	case reflect.Zero(t).CanUint():
		n, _ := v.(json.Number)
		if _, err := strconv.ParseUint(string(n), 10, t.Bits()); err != nil {
			want = fmt.Sprintf("a whole number from 0 to %d, without quotes", uint64(math.MaxUint64)>>(64-t.Bits()))
		}
	}
	if want == "" {
		return nested
	}
	if key == "" {
		key = "the file"
	}
	return []error{fmt.Errorf("%s: %s should be %s", key, text(), want)}
}

// isCustomScalar leaves out a list or section that decodes itself, because the errors of its parts are clearer.
func isCustomScalar(t reflect.Type) bool {
	hasParts := t.Kind() == reflect.Slice || t.Kind() == reflect.Map || t.Kind() == reflect.Struct
	return !hasParts && reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
}

// Fields returns the fields of a struct by their keys, with those of embedded structs.
func Fields(t reflect.Type) iter.Seq2[string, reflect.StructField] {
	return func(yield func(string, reflect.StructField) bool) {
		for _, field := range reflect.VisibleFields(t) {
			if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); key != "" && key != "-" && !yield(key, field) {
				return
			}
		}
	}
}

func joinKey(section, name string) string {
	if section == "" {
		return name
	}
	return section + "." + name
}
