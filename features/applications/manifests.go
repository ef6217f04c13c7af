package applications

import (
	"fmt"
	"regexp"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	sigsyaml "sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/features/applications/internal/manifest"
)

// Parse reads YAML documents or a stream of JSON objects, with or without a byte order mark and with any line endings.
// A List yields its items. Parse reads all of the input or fails, because an object that it missed would be pruned.
// It refuses input that exceeds a limit in docs/reference/input-limits.md.
func Parse(file []byte) (objects []*unstructured.Unstructured, err error) {
	return new(manifest.Parser).Parse(file)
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

// The version of a package is a comment among the first lines of its manifests.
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
