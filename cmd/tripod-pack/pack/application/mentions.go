package application

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/distribution/reference"
	"k8s.io/apimachinery/pkg/util/json"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// possibleImageReferences returns the strings anywhere in the objects that look like image references, each with the first
// object that has it. Operators get their images through arguments, environment variables and custom resources.
func possibleImageReferences(objects []object) map[string]string {
	all := map[string]string{}
	for _, o := range slices.Backward(objects) {
		scanner := imageScanner(func(name string) { all[name] = kindAndName(o) })
		switch o.GetKind() {
		case "Secret": // no part of a Secret may be printed
		case "CustomResourceDefinition":
			scanner.scanSchemaDefaults("", o.Object["spec"])
		default:
			scanner.scan("", o.Object)
		}
	}
	return all
}

// imageScanner is called with the normalized name of each image reference that its methods find.
type imageScanner func(name string)

// scan walks a value. key is the name of the field, flag or environment variable that has it.
func (s imageScanner) scan(key string, value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			s.scan(key, item)
			if flag, ok := item.(string); ok && (strings.HasPrefix(flag, "-") || strings.HasPrefix(key, "-")) {
				key = flag // The next argument may be this flag's value.
			}
		}
	case map[string]any:
		s.scanFields(key, v)
	case string:
		var values map[string]any
		if strings.Contains(v, `"hub"`) && json.Unmarshal([]byte(v), &values) == nil {
			global, _ := values["global"].(map[string]any)
			qualifyHubImages(values, hubSettings{}.overriddenBy(global))
			s.scanFields(key, values)
			return
		}
		s.scanText(key, v)
	}
}

// hubSettings are the parts of an image reference that Istio's chart values set once for all components.
type hubSettings struct{ hub, tag, variant string }

func (h hubSettings) overriddenBy(fields map[string]any) hubSettings {
	text := func(field string) string {
		if fields[field] == nil {
			return ""
		}
		return fmt.Sprint(fields[field]) // A tag may be a number.
	}
	return hubSettings{cmp.Or(text("hub"), h.hub), cmp.Or(text("tag"), h.tag), cmp.Or(text("variant"), h.variant)}
}

// qualifyHubImages replaces each bare image name in chart values with HUB/NAME:TAG-VARIANT.
func qualifyHubImages(values map[string]any, inherited hubSettings) {
	h := inherited.overriddenBy(values)
	if name, _ := values["image"].(string); name != "" && !strings.ContainsAny(name, "/:") && h.hub != "" && h.tag != "" {
		values["image"] = strings.TrimSuffix(h.hub+"/"+name+":"+h.tag+"-"+h.variant, "-")
		delete(values, "hub") // joinImageFields would prepend it again.
	}
	for _, value := range values {
		if section, ok := value.(map[string]any); ok {
			qualifyHubImages(section, h)
		}
	}
}

func (s imageScanner) scanFields(key string, fields map[string]any) {
	joined, nameField := joinImageFields(key, fields)
	s.scanText("image", joined)
	for field, item := range fields {
		_, isText := item.(string)
		switch name, hasName := fields["name"].(string); {
		case field == nameField:
		case hasName && field == "value":
			s.scan(name, item)
		case isText && strings.HasSuffix(strings.ToLower(key), "images"): // a map from components to images
			s.scan(key, item)
		default:
			s.scan(field, item)
		}
	}
}

// scanSchemaDefaults scans only the default values in a CRD, because its descriptions have examples.
func (s imageScanner) scanSchemaDefaults(key string, value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			s.scanSchemaDefaults(key, item)
		}
	case map[string]any:
		for field, item := range v {
			if field == "default" && key != "properties" {
				s.scan(key, item)
			} else {
				s.scanSchemaDefaults(field, item)
			}
		}
	}
}

// scanText scans a single value, a command line or an embedded configuration file.
func (s imageScanner) scanText(key, text string) {
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`="',;[]{}()`, r) }
	if strings.HasSuffix(strings.ToLower(key), "image") {
		s.scanBareNames("image: " + text)
	}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		s.scanBareNames(line)
		for _, word := range strings.FieldsFunc(line, isSeparator) {
			if scheme, rest, ok := strings.Cut(word, "://"); ok && (scheme == "docker" || scheme == "oci") {
				key, word = "image", rest
			}
			if name, err := oci.Name(word); err == nil && looksLikeImage(key, word) {
				s(name) // The key stays, because a list of images may follow it.
			} else if word != ":" && word != "-" {
				key = word // In text, the word before a value is its key.
			}
		}
	}
}

// bareNamePattern matches a single word that is the whole value of a flag or field whose name ends in "image".
var bareNamePattern = regexp.MustCompile(`-image=["']?([a-z][a-z0-9_-]*)(?:["'\s]|$)|[iI]mage"?: *["']?([a-z][a-z0-9_-]*)["']?\s*(?:[,}#]|$)`)

// scanBareNames finds images that have neither a path nor a tag, such as busybox.
func (s imageScanner) scanBareNames(line string) {
	for _, match := range bareNamePattern.FindAllStringSubmatch(line, -1) {
		word := match[1] + match[2]
		if name, err := oci.Name(word); err == nil && !slices.Contains([]string{"true", "false", "yes", "no", "null", "none", "auto"}, word) {
			s(name)
		}
	}
}

// joinImageFields assembles a reference that is split into fields such as registry, repository, image and tag. It also
// returns the field with the image's name. Both are empty if the fields do not describe an image.
func joinImageFields(key string, fields map[string]any) (joined, nameField string) {
	text := func(field string) string {
		if number, ok := fields[field].(int64); ok {
			return strconv.FormatInt(number, 10)
		}
		value, _ := fields[field].(string)
		return value
	}
	tag := cmp.Or(text("tag"), text("imageTag"), text("version"))
	candidates := []string{"image", "imageName", "baseImage"}
	if isImageKey(key) && tag+text("digest") != "" && !strings.Contains(text("repository"), "/") {
		candidates = append(candidates, "name")
	}
	if isImageKey(key) {
		candidates = append(candidates, "repository")
	}
	i := slices.IndexFunc(candidates, func(field string) bool { return text(field) != "" })
	if i < 0 {
		return "", ""
	}
	nameField = candidates[i]
	joined = text(nameField)
	for _, field := range []string{"repository", "registry", "hub"} {
		first, _, hasPath := strings.Cut(joined, "/")
		hasRegistry := hasPath && strings.ContainsAny(first, ".:")
		if prefix := text(field); prefix != "" && field != nameField && !hasRegistry && !strings.Contains(prefix, "://") {
			joined = strings.TrimSuffix(prefix, "/") + "/" + joined
		}
	}
	if named, err := reference.ParseNormalizedNamed(joined); err == nil && reference.IsNameOnly(named) {
		if version := cmp.Or(text("digest"), tag, "latest"); strings.HasPrefix(version, "sha256:") {
			joined += "@" + version
		} else {
			joined += ":" + version
		}
	}
	if _, err := oci.Name(joined); err != nil {
		return "", ""
	}
	return joined, nameField
}

// imageKeyPattern matches keys such as image, sidecarImages, --image-name and RELATED_IMAGE_REDIS.
var imageKeyPattern = regexp.MustCompile(`(?i)image(s|[-_]?(name|ref|reference))?:?$|^related_image_`)

func isImageKey(key string) bool { return imageKeyPattern.MatchString(key) }

// looksLikeImage distinguishes an image reference from a word, a host:port or a path, which all parse as references
// too. It requires a path and a version, or one of them under a key such as "image". A digest always suffices.
func looksLikeImage(key, word string) bool {
	named, err := reference.ParseNormalizedNamed(word)
	if err != nil {
		return false
	}
	hasPath, hasVersion := strings.Contains(word, "/"), !reference.IsNameOnly(named)
	return hasPath && hasVersion || strings.Contains(word, "@") || isImageKey(key) && (hasPath || hasVersion)
}
