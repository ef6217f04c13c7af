package customwrites

import (
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/jsonobject"
)

// decoder wraps one of upstream's decoders for a version of a custom resource, which prune and default what they parse.
// They treat each top-level field separately, so a field that they once left unchanged need not be given to them again.
type decoder struct {
	upstream  runtime.Decoder
	kind      schema.GroupVersionKind
	unchanged check
}

func newDecoder(upstream runtime.Decoder, kind schema.GroupVersionKind) decoder {
	return decoder{upstream: upstream, kind: kind, unchanged: newCheck()}
}

func (d decoder) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	target, isCustom := into.(*unstructured.Unstructured)
	if into != nil && (!isCustom || target.GroupVersionKind() != d.kind) {
		return d.upstream.Decode(data, defaults, into)
	}
	content, ok := d.decodeContent(data)
	if !ok {
		return d.upstream.Decode(data, defaults, into)
	}
	if target == nil {
		target = &unstructured.Unstructured{}
	}
	target.Object = content
	return target, new(d.kind), nil
}

func (d decoder) decodeContent(data []byte) (map[string]any, bool) {
	doc, err := jsonobject.Parse(data)
	if err != nil || !hasKind(doc.Content, d.kind) || mayBeList(doc.Content) {
		return nil, false
	}
	whole := d.unchanged.keyOfText("document", data)
	if whole.hasPassed() {
		return doc.Content, true
	}
	content, ok := d.decodeNewMembers(doc)
	if ok && identical(content, doc.Content) {
		whole.recordPass(0)
	}
	return content, ok
}

func hasKind(content map[string]any, kind schema.GroupVersionKind) bool {
	return content["kind"] == kind.Kind && content["apiVersion"] == kind.GroupVersion().String()
}

// mayBeList reports whether upstream's storage codec would take the content for a list.
func mayBeList(content map[string]any) bool {
	_, hasItems := content["items"]
	return hasItems
}

// decodeNewMembers lets upstream decode the members that are not known to stay unchanged, and adds the others.
func (d decoder) decodeNewMembers(doc jsonobject.Document) (map[string]any, bool) {
	rest := newValueEncoder()
	defer rest.release()
	var known []string
	unknown := map[string]checkKey{}
	var sets []map[string]any
	rest.output = append(rest.output, '{')
	for _, m := range doc.Members {
		value, isObject := doc.Content[m.Name].(map[string]any)
		if isObject && !isHeaderField(m.Name) {
			key := d.unchanged.keyOfText("member", m.Text)
			if key.hasPassed() {
				known = append(known, m.Name)
				continue
			}
			unknown[m.Name] = key
		}
		if isObject && m.Name == "metadata" {
			value, sets = withoutFieldSets(value)
			key, ok := d.unchanged.keyOfValue("metadata", withFixedCounters(value))
			if !ok {
				return nil, false
			}
			if key.hasPassed() {
				known, value, sets = append(known, m.Name), map[string]any{}, nil
			} else {
				unknown[m.Name] = key
			}
			rest.output = append(rest.output, `"metadata":`...)
			if err := rest.appendValue(value, 1); err != nil {
				return nil, false
			}
		} else {
			rest.output = append(rest.output, m.Text...)
		}
		rest.output = append(rest.output, ',')
	}
	rest.output[len(rest.output)-1] = '}'

	decoded := &unstructured.Unstructured{}
	decoded.SetGroupVersionKind(d.kind)
	if _, _, err := d.upstream.Decode(rest.output, nil, decoded); err != nil {
		return nil, false
	}
	if !restoreFieldSets(decoded.Object, sets) {
		return nil, false
	}
	for name, key := range unknown {
		if identical(decoded.Object[name], doc.Content[name]) {
			key.recordPass(0)
		}
	}
	for _, name := range known {
		decoded.Object[name] = doc.Content[name]
	}
	return decoded.Object, true
}

// withoutFieldSets returns a copy of metadata whose managed fields have empty sets, and the set that it has removed from
// each entry, or nil. Upstream would only convert the sets to JSON and back.
func withoutFieldSets(metadata map[string]any) (map[string]any, []map[string]any) {
	entries, _ := metadata["managedFields"].([]any)
	if len(entries) == 0 {
		return metadata, nil
	}
	sets, emptied := make([]map[string]any, len(entries)), make([]any, len(entries))
	for i, item := range entries {
		emptied[i] = item
		if entry, set := fieldSetOf(item); set != nil && hasOnlyMaps(set) {
			entry = maps.Clone(entry)
			entry["fieldsV1"] = map[string]any{}
			sets[i], emptied[i] = set, entry
		}
	}
	metadata = maps.Clone(metadata)
	metadata["managedFields"] = emptied
	return metadata, sets
}

// withFixedCounters returns a copy of metadata with constants for the values that differ between the versions of an object.
// It replaces only values that upstream's decoders keep as they are, so both forms stay unchanged or neither does.
func withFixedCounters(metadata map[string]any) map[string]any {
	metadata = maps.Clone(metadata)
	if version, _ := metadata["resourceVersion"].(string); version != "" {
		metadata["resourceVersion"] = "1"
	}
	if generation, _ := metadata["generation"].(int64); generation > 0 {
		metadata["generation"] = int64(1)
	}
	entries, _ := metadata["managedFields"].([]any)
	if len(entries) == 0 {
		return metadata
	}
	entries = slices.Clone(entries)
	for i, item := range entries {
		entry, _ := fieldSetOf(item)
		if text, _ := entry["time"].(string); isCanonicalTime(text) {
			entry = maps.Clone(entry)
			entry["time"], entries[i] = "2000-01-01T00:00:00Z", entry
		}
	}
	metadata["managedFields"] = entries
	return metadata
}

// isCanonicalTime reports whether metav1.Time encodes the time as the same text.
func isCanonicalTime(text string) bool {
	t, err := time.Parse(time.RFC3339, text)
	return err == nil && !t.IsZero() && t.UTC().Format(time.RFC3339) == text
}

// restoreFieldSets returns false if the decoder has dropped malformed managed fields.
func restoreFieldSets(content map[string]any, sets []map[string]any) bool {
	entries := managedFieldsOf(content)
	if len(entries) != len(sets) {
		return false
	}
	for i, set := range sets {
		if set == nil {
			continue
		}
		entry, _ := fieldSetOf(entries[i])
		if entry == nil {
			return false
		}
		entry["fieldsV1"] = set
	}
	return true
}

func hasOnlyMaps(object map[string]any) bool {
	for _, value := range object {
		if child, ok := value.(map[string]any); !ok || !hasOnlyMaps(child) {
			return false
		}
	}
	return true
}
