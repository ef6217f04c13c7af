package splice

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"
)

func acceptsOnlyYAML(r *http.Request) bool { return r.Header.Get("Accept") == runtime.ContentTypeYAML }

// SetYAMLItems is like SetItems for a request that accepts only YAML, but it holds all items in memory. Some valid objects
// cannot be converted to YAML, and it returns false for those, so that the client gets upstream's error.
func SetYAMLItems(ctx context.Context, resource schema.GroupResource, items Items) bool {
	w := writerOf(ctx, resource)
	if w == nil || !acceptsOnlyYAML(w.request) {
		return false
	}
	format, encoded := w.format(runtime.ContentTypeYAML), make(encodedItems, items.Len())
	for i := range encoded {
		item, err := items.Append(nil, i, format)
		if err != nil {
			return false
		}
		encoded[i] = item
	}
	w.items = encoded
	return true
}

// encodedItems are Items that are already in the format of the response.
type encodedItems [][]byte

func (e encodedItems) Len() int { return len(e) }

func (e encodedItems) Size(i int, _ *Format) (int, error) { return len(e[i]), nil }

func (e encodedItems) Append(b []byte, i int, _ *Format) ([]byte, error) {
	return append(b, e[i]...), nil
}

// MarshalYAMLItem returns the lines that upstream writes for an item of a list. The items of a list are not indented, so
// their long lines are folded as in a sequence that is the whole document.
func MarshalYAMLItem[T any](item T) ([]byte, error) {
	sequence, err := json.Marshal([]T{item})
	if err != nil {
		return nil, err
	}
	return yaml.JSONToYAML(sequence)
}

// splitAroundItemsYAML cannot match inside a value, because its lines are indented.
func splitAroundItemsYAML(empty []byte, _ Items, _ *Format) (head, end []byte, err error) {
	const key = "\nitems:"
	for _, noItems := range []string{" []\n", " null\n"} {
		if before, after, found := bytes.Cut(empty, []byte(key+noItems)); found {
			return slices.Concat(before, []byte(key+"\n")), after, nil
		}
	}
	return nil, nil, errNotEmptyList
}
