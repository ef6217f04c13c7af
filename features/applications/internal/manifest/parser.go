// Package manifest parses Kubernetes manifests within limits of size, nesting and count.
package manifest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	goyaml "go.yaml.in/yaml/v2"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"
	sigsyaml "sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// maxObjects also applies to stored applications, so lowering it can make an installed application unreadable.
const maxObjects = 100_000

var (
	errNotAnObject    = errors.New("not a Kubernetes object")
	errTooManyObjects = fmt.Errorf("the manifests have more than %d documents or objects: split the application", maxObjects)
)

// Parser parses the files of one application, and applies the limits to all of them together. The zero value is ready
// to use.
type Parser struct {
	documents, objects int
	// decoded counts all documents after decoding. aliased counts those that may have aliases, before decoding.
	decoded, aliased inputlimit.Counter
}

// Parse returns all objects in a file of YAML documents or JSON objects, or fails. A List yields its items.
func (p *Parser) Parse(file []byte) (objects []*unstructured.Unstructured, err error) {
	if err := inputlimit.Manifests.CheckSize(int64(len(file))); err != nil {
		return nil, err
	}
	text := textfile.Normalize(file)
	if !bytes.HasSuffix(text, []byte("\n")) { // The reader drops an unterminated last line that exactly fills its buffer.
		text = append(text, '\n')
	}
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for n := 1; ; n++ {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if err == nil {
			objects, err = p.appendDocument(objects, document)
		}
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", n, err)
		}
	}
}

func (p *Parser) appendDocument(objects []*unstructured.Unstructured, document []byte) ([]*unstructured.Unstructured, error) {
	if bytes.HasPrefix(document, []byte("---")) { // The reader leaves the separator in front of the first document.
		_, document, _ = bytes.Cut(document, []byte("\n"))
	}
	if err := inputlimit.Manifests.CheckSyntaxTree(document); err != nil {
		return nil, err
	}
	values, isJSON := splitJSONStream(document)
	if p.documents += max(1, len(values)); p.documents > maxObjects {
		return nil, errTooManyObjects
	}
	if !isJSON {
		value, err := p.yamlToJSON(document)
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
		if err := p.decoded.AddDecoded(inputlimit.Manifests, o); err != nil {
			return nil, err
		}
		if objects, err = p.appendFlattenedObjects(objects, &unstructured.Unstructured{Object: o}); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

// splitJSONStream splits text into its JSON values. It reports false if any part of the text is not JSON. It stops
// once it has more than maxObjects values, which the caller must refuse.
func splitJSONStream(text []byte) (values []json.RawMessage, ok bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	for len(values) <= maxObjects {
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return values, errors.Is(err, io.EOF)
		}
		values = append(values, value)
	}
	return values, true
}

// skippedValue accepts any YAML value without expanding its aliases.
type skippedValue struct{}

func (*skippedValue) UnmarshalYAML(func(any) error) error { return nil }

// yamlToJSON converts one document. The library's conversion stops at the end of the first value and lets the last of
// two equal keys win, so this function first checks that neither loses an object.
func (p *Parser) yamlToJSON(document []byte) ([]byte, error) {
	if inputlimit.MayHaveAliases(document) {
		if err := p.aliased.AddYAML(inputlimit.Manifests, document); err != nil {
			return nil, err
		}
	}
	decoder := goyaml.NewDecoder(bytes.NewReader(document))
	var fields goyaml.MapSlice
	var wrongType *goyaml.TypeError
	switch err := decoder.Decode(&fields); {
	case errors.Is(err, io.EOF):
		return []byte("null"), nil
	case errors.As(err, &wrongType):
		return nil, errNotAnObject
	case err != nil:
		return nil, yamlfile.WithWhitespaceHint(err, document)
	}
	if err := decoder.Decode(new(skippedValue)); !errors.Is(err, io.EOF) {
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

func (p *Parser) appendFlattenedObjects(all []*unstructured.Unstructured, o *unstructured.Unstructured) (_ []*unstructured.Unstructured, err error) {
	if o.IsList() {
		err := o.EachListItem(func(item runtime.Object) (err error) {
			all, err = p.appendFlattenedObjects(all, item.(*unstructured.Unstructured))
			return err
		})
		return all, err
	}
	if o.GetAPIVersion() == "" || o.GetKind() == "" || o.GetName() == "" {
		return nil, errors.New("it lacks apiVersion, kind or metadata.name")
	}
	if p.objects++; p.objects > maxObjects {
		return nil, errTooManyObjects
	}
	return append(all, o), nil
}
