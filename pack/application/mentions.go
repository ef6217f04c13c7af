package application

import (
	"slices"
	"strings"
	"unicode"

	"github.com/distribution/reference"

	"github.com/tripod-cluster/tripod/supply/oci"
)

// possibleImageReferences returns the strings anywhere in the objects that look like image references, each with the first
// object that has it. Operators get their images through arguments, environment variables and custom resources.
func possibleImageReferences(objects []object) map[string]string {
	all := map[string]string{}
	for _, o := range slices.Backward(objects) {
		// The schema of a CRD has examples, and no part of a Secret may be printed.
		if o.GetKind() != "CustomResourceDefinition" && o.GetKind() != "Secret" {
			findImageReferences("", o.Object, func(name string) { all[name] = kindAndName(o) })
		}
	}
	return all
}

// findImageReferences walks a value. key is the name of the field or environment variable that has it.
func findImageReferences(key string, value any, found func(name string)) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			findImageReferences(key, item, found)
			if flag, ok := item.(string); ok && (strings.HasPrefix(flag, "-") || strings.HasPrefix(key, "-")) {
				key = flag // The next argument may be this flag's value.
			}
		}
	case map[string]any:
		for field, item := range v {
			if name, ok := v["name"].(string); ok && field == "value" {
				field = name
			}
			findImageReferences(field, item, found)
		}
		// Charts and operators often split a reference into fields.
		if repository, ok := v["repository"].(string); ok && isImageKey(key) {
			if registry, _ := v["registry"].(string); registry != "" {
				repository = registry + "/" + repository
			}
			if tag, _ := v["tag"].(string); tag != "" {
				repository += ":" + tag
			}
			findImageReferences(key, repository, found)
		}
	case string:
		for _, word := range strings.FieldsFunc(v, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`="',;[]{}()`, r) }) {
			if name, err := oci.Name(word); err == nil && looksLikeImage(key, word) {
				found(name)
			}
			key = word // In text, the word before a value is its key.
		}
	}
}

func isImageKey(key string) bool {
	return strings.HasSuffix(strings.TrimSuffix(strings.ToLower(key), ":"), "image") || key == "imageName"
}

// looksLikeImage distinguishes an image reference from a word, a host:port or a path, which all parse as references
// too. It requires a path and a version, or one of them under a key such as "image".
func looksLikeImage(key, word string) bool {
	named, err := reference.ParseNormalizedNamed(word)
	if err != nil {
		return false
	}
	hasPath, hasVersion := strings.Contains(word, "/"), !reference.IsNameOnly(named)
	return hasPath && hasVersion || isImageKey(key) && (hasPath || hasVersion)
}
