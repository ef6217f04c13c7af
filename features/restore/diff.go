package restore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Change is what has happened to an object since the snapshot.
type Change string

// The values of Change.
const (
	Deleted Change = "deleted"
	Changed Change = "changed"
	Added   Change = "added"
	// Unknown means that one side could not be read.
	Unknown Change = "unknown"
)

// anyName stands for the objects that may have been added to a kind that cannot be listed.
const anyName = "*"

// Difference describes an object that differs from the snapshot.
type Difference struct {
	Ref
	Change Change        `json:"change"`
	Fields []FieldChange `json:"fields,omitempty"`
	// Reason is set if the change is Unknown.
	Reason string `json:"reason,omitempty"`
}

// FieldChange is a field with two different values. Each value is JSON, "(unset)" or "(hidden)".
type FieldChange struct {
	Path     string `json:"path"`
	Snapshot string `json:"snapshot"`
	Current  string `json:"current"`
}

// Compare returns the differences between a snapshot and the current state, sorted by kind and name. It ignores status
// and the other fields that the cluster assigns.
func Compare(saved, live *State) []Difference {
	differences := []Difference{}
	for ref, was := range saved.objects {
		is := live.objects[ref]
		if reason := cmp.Or(live.unreadable[Ref{Kind: ref.Kind}], live.unreadable[ref]); reason != "" {
			differences = append(differences, Difference{Ref: ref, Change: Unknown, Reason: reason})
		} else if is == nil || is.GetDeletionTimestamp() != nil && was.GetDeletionTimestamp() == nil {
			differences = append(differences, Difference{Ref: ref, Change: Deleted})
		} else if fields := changedFields(was, is); len(fields) > 0 {
			differences = append(differences, Difference{Ref: ref, Change: Changed, Fields: fields})
		}
	}
	for ref, reason := range saved.unreadable {
		differences = append(differences, Difference{Ref: ref, Change: Unknown, Reason: reason})
	}
	for ref, reason := range live.unreadable {
		if ref.Name == "" {
			differences = append(differences, Difference{Ref: Ref{ref.Kind, anyName}, Change: Unknown, Reason: reason})
		}
	}
	for ref := range live.objects {
		if saved.objects[ref] == nil && saved.unreadable[ref] == "" {
			differences = append(differences, Difference{Ref: ref, Change: Added})
		}
	}
	slices.SortFunc(differences, func(a, b Difference) int { return a.compare(b.Ref) })
	return differences
}

func changedFields(saved, live *object) []FieldChange {
	var changes []FieldChange
	walkDifferences("", manifest(saved).Object, manifest(live).Object, func(path string, was, is any) {
		if refOf(saved).Kind == kindService && strings.HasPrefix(path, ".spec.clusterIP") { // A manifest omits allocated addresses.
			name := strings.TrimPrefix(path, ".spec.")
			was, is = field(saved, "spec", name), field(live, "spec", name)
		}
		// kubectl's annotation repeats the whole object.
		hide := refOf(saved).Kind == kindSecret || strings.HasSuffix(path, corev1.LastAppliedConfigAnnotation)
		changes = append(changes, FieldChange{Path: strings.TrimPrefix(path, "."), Snapshot: formatValue(was, hide), Current: formatValue(is, hide)})
	})
	return changes
}

// walkDifferences calls report for the innermost values that differ.
func walkDifferences(path string, was, is any, report func(path string, was, is any)) {
	if reflect.DeepEqual(was, is) {
		return
	}
	wasMap, wasIsMap := was.(map[string]any)
	isMap, isIsMap := is.(map[string]any)
	wasList, _ := was.([]any)
	isList, _ := is.([]any)
	switch {
	// An empty map is not the same as none: an empty selector matches everything.
	case (wasIsMap || was == nil) && (isIsMap || is == nil) && len(wasMap)+len(isMap) > 0:
		keys := slices.AppendSeq(slices.Collect(maps.Keys(wasMap)), maps.Keys(isMap))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			walkDifferences(path+"."+key, wasMap[key], isMap[key], report)
		}
	case len(wasList) > 0 && len(isList) > 0:
		for i := range max(len(wasList), len(isList)) {
			walkDifferences(fmt.Sprintf("%s[%d]", path, i), elementAt(wasList, i), elementAt(isList, i), report)
		}
	default:
		report(path, was, is)
	}
}

func elementAt(list []any, i int) any {
	if i < len(list) {
		return list[i]
	}
	return nil
}

func formatValue(value any, hide bool) string {
	switch {
	case value == nil:
		return "(unset)"
	case hide:
		return "(hidden)"
	}
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // The value came from JSON.
	return strings.TrimSpace(out.String())
}
