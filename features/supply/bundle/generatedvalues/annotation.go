package generatedvalues

import (
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// annotation says where an applied object has generated values. It is a JSON object with a position for each field.
const annotation = "tripod.dev/generated"

// position locates the values in a field without revealing them. The zero value stands for the whole field.
type position struct {
	Length int      `json:"length,omitempty"` // of the field, in bytes
	Spans  [][2]int `json:"spans,omitempty"`  // the start and the end of each value
}

func positionOf(values Values, text string) (p position) {
	for _, value := range values {
		if start := strings.Index(text, value); start >= 0 && value != text {
			p.Length, p.Spans = len(text), append(p.Spans, [2]int{start, start + len(value)})
		}
	}
	return p
}

// valuesIn returns the values at the position. After an edit of the field, all of it counts as one value.
func (p position) valuesIn(text string) (values Values) {
	if p.Length != len(text) || len(p.Spans) == 0 || slices.ContainsFunc(p.Spans, func(s [2]int) bool { return s[0] < 0 || s[0] >= s[1] || s[1] > len(text) }) {
		return Values{text}
	}
	for _, span := range p.Spans {
		values = append(values, text[span[0]:span[1]])
	}
	return values
}

func recordedPositions(live *object) (positions map[string]position) {
	if live == nil || json.Unmarshal([]byte(live.GetAnnotations()[annotation]), &positions) != nil {
		return nil
	}
	return positions
}

// IsMarked reports whether Substitution.Apply has found generated values in the object.
func IsMarked(o *unstructured.Unstructured) bool { return o.GetAnnotations()[annotation] != "" }

// Replaced returns the fields whose generated values an update has replaced with given ones. before may be nil.
func Replaced(before, after *unstructured.Unstructured) (names []string) {
	positions := recordedPositions(before)
	for _, name := range sortedKeys(positions) {
		_, stillGenerated := recordedPositions(after)[name]
		text := fieldsOf(after)[name].text
		if !stillGenerated && slices.ContainsFunc(positions[name].valuesIn(fieldsOf(before)[name].text), func(value string) bool { return !strings.Contains(text, value) }) {
			names = append(names, name)
		}
	}
	return names
}
