package generatedvalues

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Merge adds the generated values of latest to an older version of the same object, and returns the fields that it has
// copied. It never overwrites a value, which may be the one that a restore is meant to bring back: such fields are conflicts.
func Merge(old, latest *unstructured.Unstructured) (copied, conflicts []string, err error) {
	oldFields, latestFields, latestPositions := fieldsOf(old), fieldsOf(latest), recordedPositions(latest)
	positions := map[string]position{}
	maps.Copy(positions, recordedPositions(old))
	for _, name := range sortedKeys(latestPositions) {
		switch f, oldText := latestFields[name], oldFields[name].text; {
		case latestPositions[name].valuesIn(f.text).allIn(oldText):
		case f.inline || oldText != "" && (len(positions[name].Spans) == 0 || !positions[name].valuesIn(oldText).allIn(f.text)):
			conflicts = append(conflicts, name)
		default:
			if f.setIn(old) != nil { // The error may quote a value.
				return nil, nil, fmt.Errorf("cannot keep %s, because its parent is not a map", name)
			}
			copied, positions[name] = append(copied, name), latestPositions[name]
		}
	}
	if len(copied) == 0 {
		return nil, conflicts, nil
	}
	return copied, conflicts, recordPositions(old, positions)
}

func (v Values) allIn(text string) bool {
	return !slices.ContainsFunc(v, func(value string) bool { return !strings.Contains(text, value) })
}
