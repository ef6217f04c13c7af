package writeroutes

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"
)

// mentions has the keys of a JSON object that a patch can read or change. Nil stands for the whole value.
type mentions map[string]mentions

// readMentions returns nil for a patch that it cannot read.
func readMentions(patchType types.PatchType, body []byte) mentions {
	if patchType == types.JSONPatchType {
		return readPointers(body)
	}
	mentioned, err := readMergedKeys(jsontext.NewDecoder(bytes.NewBuffer(body))) // It refuses duplicate keys.
	if err != nil {
		return nil
	}
	return mentioned
}

// readMergedKeys reads one value of a merge patch or strategic merge patch.
func readMergedKeys(d *jsontext.Decoder) (mentions, error) {
	if d.PeekKind() != '{' {
		return nil, d.SkipValue()
	}
	if _, err := d.ReadToken(); err != nil {
		return nil, err
	}
	mentioned, affectsAllKeys := mentions{}, false
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return nil, err
		}
		key := token.String()
		below, err := readMergedKeys(d)
		if err != nil {
			return nil, err
		}
		if _, hasDirective := mentioned[key]; !hasDirective {
			mentioned[key] = below
		}
		if !strings.HasPrefix(key, "$") {
			continue
		}
		// A directive is for one list, as in $setElementOrder/containers, or for the whole object, as in $retainKeys.
		_, list, isForList := strings.Cut(key, "/")
		mentioned[list], affectsAllKeys = nil, affectsAllKeys || !isForList
	}
	_, err := d.ReadToken()
	if affectsAllKeys {
		return nil, err
	}
	return mentioned, err
}

func readPointers(body []byte) mentions {
	var operations []struct {
		Path *string `json:"path"`
		From *string `json:"from"`
	}
	if err := json.Unmarshal(body, &operations); err != nil {
		return nil
	}
	mentioned := mentions{}
	for _, o := range operations {
		if o.Path == nil || !mentioned.addPointer(*o.Path) || o.From != nil && !mentioned.addPointer(*o.From) {
			return nil
		}
	}
	return mentioned
}

// addPointer leaves escapes as they are, because the name of no struct field needs one. It refuses unusual pointers.
func (m mentions) addPointer(pointer string) bool {
	keys := strings.Split(pointer, "/")
	if len(keys) < 2 || keys[0] != "" || slices.Contains(keys[1:], "") {
		return false
	}
	for _, key := range keys[1 : len(keys)-1] {
		below, isMentioned := m[key]
		if !isMentioned {
			below = mentions{}
			m[key] = below
		}
		if m = below; m == nil {
			return true
		}
	}
	m[keys[len(keys)-1]] = nil
	return true
}
