// Package helmrelease reads the records in which Helm stores its releases. Anyone who may write a Secret can make one, so
// it applies the input limits.
package helmrelease

import (
	"bufio"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const maxDocuments = 50_000

var (
	recordLimits = inputlimit.Limits{Bytes: 64 << 20, NextStep: "check the release with `helm get manifest`"}
	// manifestLimits apply to the size and punctuation of each document, and to the content of all together.
	manifestLimits = inputlimit.Limits{
		Bytes: 16 << 20, Depth: 200, Values: 2_000_000, ExpandedBytes: 64 << 20, Punctuation: 600_000, NextStep: recordLimits.NextStep,
	}

	errInvalidYAML      = errors.New("the YAML is invalid") // The parser's error could quote a Secret.
	errTooManyDocuments = fmt.Errorf("it has more than %d documents: %s", maxDocuments, recordLimits.NextStep)
)

// Release is the part of a record that Tripod uses.
type Release struct {
	Chart struct {
		Metadata struct{ Name, Version string }
	}
	Manifest string
}

// Decode reads a record, which is base64 of gzipped JSON.
func Decode(record io.Reader) (Release, error) {
	inflated, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, record))
	if err != nil {
		return Release{}, err
	}
	text, err := recordLimits.ReadAll(inflated)
	if err != nil {
		return Release{}, err
	}
	var release Release
	err = json.Unmarshal(text, &release) // The type has no slice or map, so it cannot be larger than the text.
	return release, err
}

// Types returns the type of each document in the manifest, and of each item of a list. After an error, it returns those
// that it could read.
func (r Release) Types() (types []metav1.TypeMeta, err error) {
	var counter inputlimit.Counter
	var invalid error
	documents := utilyaml.NewYAMLReader(bufio.NewReader(strings.NewReader(r.Manifest + "\n")))
	for range maxDocuments + 1 {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return types, invalid
		}
		if err != nil {
			return types, errInvalidYAML
		}
		if err := counter.AddYAML(manifestLimits, document); err != nil {
			return types, err
		}
		var object struct {
			metav1.TypeMeta
			Items json.RawMessage
		}
		if yaml.Unmarshal(document, &object) != nil {
			invalid = errInvalidYAML
			continue
		}
		var items []metav1.TypeMeta
		_ = json.Unmarshal(object.Items, &items) // Only a list has items.
		types = append(append(types, object.TypeMeta), items...)
	}
	return types, errTooManyDocuments
}
