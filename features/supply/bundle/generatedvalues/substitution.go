package generatedvalues

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Substitution replaces the generated values of a package with those that the cluster has.
type Substitution struct {
	values Values
	// sources are the places from which the next upgrade reads the values.
	sources []occurrence
	// current maps a value to its counterpart in the cluster. A value without one is new, until Draw gives it one.
	current map[string]string
	// kept has the fields of each manifest whose final text comes from the same field in the cluster.
	kept     map[*object]map[string]keptField
	replacer *strings.Replacer
}

type keptField struct {
	field
	position position
}

// buildReplacer covers plain copies of a value, and base64 copies of a value or of its whole field, such as a caBundle.
func (s *Substitution) buildReplacer(all []occurrence) {
	replacements := withEncodings(s.current, minEmbeddedLength)
	plain := newReplacer(replacements)
	for _, o := range all {
		if replaced := plain.Replace(o.text); replaced != o.text {
			replacements[encode(o.text)] = encode(replaced)
		}
	}
	s.replacer = newReplacer(replacements)
}

// withEncodings returns the counterparts of the values that have at least minLength bytes, and of their base64 encodings.
// An encoding that is a value itself keeps its own counterpart.
func withEncodings(counterparts map[string]string, minLength int) map[string]string {
	all := map[string]string{}
	for value, counterpart := range counterparts {
		if len(value) < minLength {
			continue
		}
		all[value] = counterpart
		if encoded := encode(value); counterparts[encoded] == "" {
			all[encoded] = encode(counterpart)
		}
	}
	return all
}

// newReplacer returns a replacer that prefers the longest match.
func newReplacer(replacements map[string]string) *strings.Replacer {
	var pairs []string
	for _, old := range slices.SortedFunc(maps.Keys(replacements), func(a, b string) int { return len(b) - len(a) }) {
		pairs = append(pairs, old, replacements[old])
	}
	return strings.NewReplacer(pairs...)
}

// Apply returns a copy of a manifest with the cluster's values, and with an annotation that says where they are.
func (s *Substitution) Apply(manifest *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	o := manifest.DeepCopy()
	if len(s.values)+len(s.current)+len(s.kept[manifest]) == 0 {
		return o, nil
	}
	s.replaceCopies(o.Object)
	o.SetName(manifest.GetName())
	fields, positions := map[string]field{}, map[string]position{}
	for name, f := range fieldsOf(manifest) {
		values := s.values.in(f.text)
		if len(values) == 0 {
			continue
		}
		for i, value := range values {
			values[i] = cmp.Or(s.current[value], value)
		}
		f.text = cmp.Or(s.current[f.text], s.replacer.Replace(f.text))
		fields[name] = f
		if !f.inline || slices.ContainsFunc(s.sources, func(o occurrence) bool { return o.manifest == manifest && o.name == name }) {
			positions[name] = positionOf(values, f.text)
		}
	}
	for name, f := range s.kept[manifest] {
		fields[name], positions[name] = f.field, f.position
	}
	for name, f := range fields {
		if f.setIn(o) != nil { // The error may quote a value.
			return nil, fmt.Errorf("cannot keep %s, because its parent is not a map in the manifest: correct the chart", name)
		}
	}
	if len(positions) == 0 {
		return o, nil
	}
	return o, recordPositions(o, positions)
}

func recordPositions(o *object, positions map[string]position) error {
	recorded, err := json.Marshal(positions)
	if err != nil {
		return err
	}
	if existing, _, _ := unstructured.NestedFieldNoCopy(o.Object, "metadata", "annotations"); existing == nil {
		o.SetAnnotations(map[string]string{})
	}
	return unstructured.SetNestedField(o.Object, string(recorded), "metadata", "annotations", annotation)
}

func (s *Substitution) replaceCopies(node any) any {
	switch node := node.(type) {
	case string:
		return s.replacer.Replace(node)
	case map[string]any:
		for key, child := range node {
			node[key] = s.replaceCopies(child)
		}
	case []any:
		for i, child := range node {
			node[i] = s.replaceCopies(child)
		}
	}
	return node
}
