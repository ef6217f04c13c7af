package sitefile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"

	"github.com/tripod-cluster/tripod/api/siteconfig"
)

// Difference is one thing that applying a file changes.
type Difference struct {
	// Key is the dotted key.
	Key         string `json:"key"`
	Description string `json:"description"`
	// Detail has further lines: the changes in a named file that is no secret, or the effects of an operation.
	Detail string `json:"detail,omitempty"`
}

// maxDiffBytes is the size of the largest file whose changed lines are shown.
const maxDiffBytes = 64 << 10

// describeChange returns the differences between two values of a key.
func describeChange(key string, current, wanted siteconfig.Setting) (differences []Difference) {
	from, to := leaves(key, current.Value), leaves(key, wanted.Value)
	for _, leaf := range keysOfBoth(from, to) {
		if from[leaf] != to[leaf] {
			differences = append(differences, Difference{Key: leaf, Description: fmt.Sprintf("change from %s to %s", orUnset(from[leaf]), orUnset(to[leaf]))})
		}
	}
	for _, name := range keysOfBoth(current.Files, wanted.Files) {
		before, existed := current.Files[name]
		after, remains := wanted.Files[name]
		isNamedByValue := strings.Contains(string(current.Value)+string(wanted.Value), `"`+name+`"`)
		switch {
		case existed && remains && string(before.Content) != string(after.Content):
			differences = append(differences, Difference{Key: key, Description: "the content of " + name + " differs", Detail: textDiff(name, before.Content, after.Content)})
		case existed == remains || isNamedByValue:
		case remains:
			differences = append(differences, Difference{Key: key, Description: "add " + name})
		default:
			differences = append(differences, Difference{Key: key, Description: "remove " + name})
		}
	}
	if len(differences) == 0 { // One of them has an empty map.
		return []Difference{{Key: key, Description: fmt.Sprintf("change from %s to %s", current.Value, wanted.Value)}}
	}
	return differences
}

func orUnset(value string) string {
	if value == `""` {
		value = ""
	}
	return cmp.Or(value, "unset")
}

func keysOfBoth[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// leaves returns the JSON text of the scalars and the lists of scalars in a value, by dotted key.
func leaves(key string, value json.RawMessage) map[string]string {
	found := map[string]string{}
	var section map[string]json.RawMessage
	var list []json.RawMessage
	switch {
	case json.Unmarshal(value, &section) == nil:
		for name, inner := range section {
			maps.Copy(found, leaves(key+"."+name, inner))
		}
	case strings.HasPrefix(string(value), "[{") && json.Unmarshal(value, &list) == nil:
		for i, item := range list {
			maps.Copy(found, leaves(fmt.Sprintf("%s[%d]", key, i), item))
		}
	default:
		found[key] = string(value)
	}
	return found
}

// textDiff returns "" for a secret, and for what a terminal cannot show.
func textDiff(name string, before, after []byte) string {
	for _, content := range [][]byte{before, after} {
		hasControls := strings.ContainsFunc(string(content), func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
		if isSecret(name, content) || len(content) > maxDiffBytes || !utf8.Valid(content) || hasControls {
			return ""
		}
	}
	return strings.TrimSuffix(udiff.Unified("site", "file", string(before), string(after)), "\n")
}
