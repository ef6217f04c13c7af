package applications

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"
	sigsyaml "sigs.k8s.io/yaml"
)

// Parse reads objects of YAML or JSON, as editors save them. A List is its items.
func Parse(file []byte) (objects []*unstructured.Unstructured, err error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	if err != nil {
		return nil, err
	}
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for n := 1; ; n++ {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		var o map[string]any
		if err == nil {
			document, err = toJSON(document)
		}
		if err == nil && utiljson.Unmarshal(document, &o) != nil {
			err = errors.New("it is no object of Kubernetes")
		}
		if err == nil && o != nil {
			objects, err = flatten(objects, &unstructured.Unstructured{Object: o})
		}
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", n, err)
		}
	}
}

// toJSON refuses a document that is two, for want of a line --- between them: the first would be pruned. Other keys that are
// there twice are as kubectl takes them, and common in charts.
func toJSON(document []byte) ([]byte, error) {
	if len(kindLine.FindAll(document, 2)) > 1 {
		return nil, errors.New("it has kind twice: a line --- is missing between two objects")
	}
	return sigsyaml.YAMLToJSON(document)
}

var kindLine = regexp.MustCompile(`(?m)^kind *:`)

func flatten(all []*unstructured.Unstructured, o *unstructured.Unstructured) (_ []*unstructured.Unstructured, err error) {
	if o.IsList() {
		err := o.EachListItem(func(item runtime.Object) (err error) {
			all, err = flatten(all, item.(*unstructured.Unstructured))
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
