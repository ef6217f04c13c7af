package generatedvalues

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

type object = unstructured.Unstructured

// field is a string in an object. The text of a Secret's data is decoded.
type field struct {
	path []string
	text string
}

func isSecret(o *object) bool { return o.GetAPIVersion() == "v1" && o.GetKind() == "Secret" }

func isEncoded(o *object, path []string) bool {
	return isSecret(o) && path[0] == "data" || path[0] == "binaryData"
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func keyOf(o *object) string {
	return o.GroupVersionKind().GroupKind().String() + " " + strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// fieldsOf returns the fields that can hold a generated value, by their dotted paths. A key of a Secret's stringData
// is listed under data, where the API stores it. A caBundle is left out, because it is only a copy. o may be nil.
func fieldsOf(o *object) map[string]field {
	fields := map[string]field{}
	var walk func(parent []string, m map[string]any)
	walk = func(parent []string, m map[string]any) {
		for _, key := range sortedKeys(m) {
			path := append(slices.Clip(parent), key)
			switch value := m[key].(type) {
			case map[string]any:
				if key != "metadata" {
					walk(path, value)
				}
			case string:
				name := strings.Join(path, ".")
				if isSecret(o) && path[0] == "stringData" {
					name = "data." + key
				} else if isEncoded(o, path) {
					decoded, err := base64.StdEncoding.DecodeString(value)
					if err != nil { // The API reports it.
						continue
					}
					value = string(decoded)
				}
				if key != "caBundle" || isSecret(o) {
					fields[name] = field{path, value}
				}
			}
		}
	}
	if o != nil {
		walk(nil, o.Object)
	}
	return fields
}

// setIn writes the field. A Secret gets it in data, which unlike stringData can hold any bytes.
func (f field) setIn(o *object) error {
	if isSecret(o) && len(f.path) == 2 {
		unstructured.RemoveNestedField(o.Object, "stringData", f.path[1])
		f.path = []string{"data", f.path[1]}
	}
	if isEncoded(o, f.path) {
		f.text = encode(f.text)
	}
	if o.Object[f.path[0]] == nil { // A template may render an empty section as null.
		delete(o.Object, f.path[0])
	}
	return unstructured.SetNestedField(o.Object, f.text, f.path...)
}
