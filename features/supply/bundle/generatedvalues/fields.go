package generatedvalues

import (
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

type object = unstructured.Unstructured

// field is a string in an object. The text of a Secret's data is decoded.
type field struct {
	path []string
	text string
	// inline is set in a list or an annotation, where a value is often only a copy.
	inline bool
}

// itemEnd follows each item in the text of a list of strings. Such a list is one field, because its indexes may change.
const itemEnd = "\n\x00\n"

var (
	rolloutName    = regexp.MustCompile(`(?i)(\b|_)roll|restart|redeploy|checksum|(config|map|secret)s?.?(hash|sha\d|digest)`)
	credentialName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|credential|auth|://.*@`)
)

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
	var walk func(name string, path []string, inline bool, node any)
	walk = func(name string, path []string, inline bool, node any) {
		path = slices.Clip(path)
		switch node := node.(type) {
		case map[string]any:
			if variable, _ := node["name"].(string); inline && node["value"] != nil && rolloutName.MatchString(variable) && !strings.Contains(strings.ToLower(variable), "pass") {
				return
			}
			for _, key := range sortedKeys(node) {
				child := strings.TrimPrefix(name+"."+key, ".")
				if metadata, ok := node[key].(map[string]any); ok && key == "metadata" {
					annotations, _ := metadata["annotations"].(map[string]any)
					for key, value := range annotations {
						// Any random annotation of a pod template restarts pods, so it is kept only if it looks like a credential.
						if text, ok := value.(string); ok && key != annotation && !rolloutName.MatchString(key) && (len(path) == 0 || credentialName.MatchString(key) || len(words.FindAllString(text, 2)) > 1 && credentialName.MatchString(text)) {
							fields[child+".annotations."+key] = field{append(path, "metadata", "annotations", key), text, true}
						}
					}
				} else if key != "caBundle" || isSecret(o) {
					walk(child, append(path, key), inline, node[key])
				}
			}
		case []any:
			var text strings.Builder
			for i, item := range node {
				if s, ok := item.(string); ok {
					text.WriteString(s + itemEnd)
				} else {
					walk(name+"["+itemName(node, i)+"]", append(path, strconv.Itoa(i)), true, item)
				}
			}
			if text.Len() > 0 {
				fields[name] = field{path, text.String(), true}
			}
		case string:
			if isSecret(o) && path[0] == "stringData" {
				name = "data." + path[len(path)-1]
			} else if isEncoded(o, path) {
				decoded, err := base64.StdEncoding.DecodeString(node)
				if err != nil { // The API reports it.
					return
				}
				node = string(decoded)
			}
			fields[name] = field{path, node, inline}
		}
	}
	if o != nil {
		walk("", nil, false, o.Object)
	}
	return fields
}

// itemName identifies an item of a list. An index is only meaningful among lists of the same length.
func itemName(list []any, i int) string {
	item, _ := list[i].(map[string]any)
	for _, key := range []string{"name", "username", "user"} {
		if name, ok := item[key].(string); ok {
			return name
		}
	}
	return fmt.Sprintf("%d of %d", i+1, len(list))
}

// replaceAt replaces the string at a path that fieldsOf has found in the same object. It leaves a list of strings to
// Substitution.replaceCopies.
func replaceAt(node any, path []string, text string) any {
	switch node := node.(type) {
	case string:
		return text
	case map[string]any:
		node[path[0]] = replaceAt(node[path[0]], path[1:], text)
	case []any:
		for i := range node {
			if len(path) > 0 && path[0] == strconv.Itoa(i) {
				node[i] = replaceAt(node[i], path[1:], text)
			}
		}
	}
	return node
}

// setIn writes the field. A Secret gets it in data, which unlike stringData can hold any bytes.
func (f field) setIn(o *object) error {
	if f.inline {
		replaceAt(o.Object, f.path, f.text)
		return nil
	}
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
