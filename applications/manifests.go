package applications

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"

	goyaml "go.yaml.in/yaml/v2"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"
	sigsyaml "sigs.k8s.io/yaml"
)

var errNotAnObject = errors.New("not a Kubernetes object")

// Parse reads YAML documents or a stream of JSON objects, with or without a byte order mark and with any line endings.
// A List yields its items. Parse reads all of the input or fails, because an object that it missed would be pruned.
func Parse(file []byte) (objects []*unstructured.Unstructured, err error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for n := 1; ; n++ {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if err == nil {
			objects, err = appendDocument(objects, document)
		}
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", n, err)
		}
	}
}

func appendDocument(objects []*unstructured.Unstructured, document []byte) ([]*unstructured.Unstructured, error) {
	if bytes.HasPrefix(document, []byte("---")) { // The reader leaves the separator in front of the first document.
		_, document, _ = bytes.Cut(document, []byte("\n"))
	}
	values, isJSON := splitJSONStream(document)
	if !isJSON {
		value, err := yamlToJSON(document)
		if err != nil {
			return nil, err
		}
		values = []json.RawMessage{value}
	}
	for _, value := range values {
		var o map[string]any
		err := utiljson.Unmarshal(value, &o)
		if err != nil {
			return nil, errNotAnObject
		}
		if o == nil {
			continue
		}
		if objects, err = appendFlattenedObjects(objects, &unstructured.Unstructured{Object: o}); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

// splitJSONStream splits text into its JSON values. It reports false if any part of the text is not JSON.
func splitJSONStream(text []byte) (values []json.RawMessage, ok bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	for {
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return values, errors.Is(err, io.EOF)
		}
		values = append(values, value)
	}
}

// yamlToJSON converts one document. The library's conversion stops at the end of the first value and lets the last of
// two equal keys win, so this function first checks that neither loses an object.
func yamlToJSON(document []byte) ([]byte, error) {
	decoder := goyaml.NewDecoder(bytes.NewReader(document))
	var fields goyaml.MapSlice
	var wrongType *goyaml.TypeError
	switch err := decoder.Decode(&fields); {
	case errors.Is(err, io.EOF):
		return []byte("null"), nil
	case errors.As(err, &wrongType):
		return nil, errNotAnObject
	case err != nil:
		return nil, err
	}
	if err := decoder.Decode(new(any)); !errors.Is(err, io.EOF) {
		return nil, errors.Join(errors.New("text follows the end of its object: check the syntax and the indentation, and put a line --- between objects"), err)
	}
	if hasConcatenatedObjects(fields) {
		return nil, errors.New("it has kind or items twice: a line ---, or the dash of a list item, is missing between two objects")
	}
	return sigsyaml.YAMLToJSON(document)
}

// hasConcatenatedObjects reports whether a mapping, or an item of a List, is two objects that ran together. Other repeated keys
// are common in charts, and kubectl accepts them.
func hasConcatenatedObjects(fields goyaml.MapSlice) bool {
	kinds, lists := 0, 0
	for _, field := range fields {
		switch field.Key {
		case "kind":
			kinds++
		case "items":
			lists++
			items, _ := field.Value.([]any)
			for _, item := range items {
				if item, ok := item.(goyaml.MapSlice); ok && hasConcatenatedObjects(item) {
					return true
				}
			}
		}
	}
	return kinds > 1 || lists > 1
}

func appendFlattenedObjects(all []*unstructured.Unstructured, o *unstructured.Unstructured) (_ []*unstructured.Unstructured, err error) {
	if o.IsList() {
		err := o.EachListItem(func(item runtime.Object) (err error) {
			all, err = appendFlattenedObjects(all, item.(*unstructured.Unstructured))
			return err
		})
		return all, err
	}
	if o.GetAPIVersion() == "" || o.GetKind() == "" || o.GetName() == "" {
		return nil, errors.New("it lacks apiVersion, kind or metadata.name")
	}
	return append(all, o), nil
}

// Format writes objects as Parse reads them.
func Format(objects []*unstructured.Unstructured) (text []byte, err error) {
	for _, o := range objects {
		b, err := sigsyaml.Marshal(o.Object)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", refOf(o), err)
		}
		text = append(append(text, "---\n"...), b...)
	}
	return text, nil
}

// The version of a package is a comment among the first lines of its manifests, which earlier releases ignore.
var versionComment = regexp.MustCompile(`^(?:#.*\n)*?# Package version: ([!-~]+)\r?\n`)

// maxHeaderBytes is the number of bytes that are searched for the version comment.
const maxHeaderBytes = 1024

// WithVersion puts the version of a package in front of its manifests. An empty version changes nothing.
func WithVersion(manifests []byte, version string) []byte {
	if version == "" {
		return manifests
	}
	return append(fmt.Appendf(nil, "# Package version: %s\n", version), manifests...)
}

// VersionOf returns the version that WithVersion put in front of manifests, or "".
func VersionOf(manifests []byte) string {
	if match := versionComment.FindSubmatch(manifests[:min(len(manifests), maxHeaderBytes)]); match != nil {
		return string(match[1])
	}
	return ""
}
