package customwrites

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func randomText(r *rand.Rand) string {
	var text string
	for range r.IntN(4) {
		text += pick(r, "a", "B", "key", " ", `"`, `\`, "/", "<", ">", "&", "\n", "\b", "\f", "\x00", "\x7f", "é", "€", "\u2028", "\uffff", "😀", "\xff")
	}
	return text
}

func randomValue(r *rand.Rand, depth int) any {
	switch n := r.IntN(10); {
	case n < 3 && depth > 0:
		return randomMap(r, depth-1)
	case n < 5 && depth > 0:
		items := []any{}
		for range r.IntN(3) {
			items = append(items, randomValue(r, depth-1))
		}
		return items
	case n < 7:
		return randomText(r)
	}
	return pick[any](r, nil, true, false, int64(0), int64(-7), int64(math.MaxInt64), 1.0, 0.25, 1e21, 1e-7, math.Copysign(0, -1))
}

func randomMap(r *rand.Rand, depth int) map[string]any {
	object := map[string]any{}
	for range r.IntN(5) {
		object[randomText(r)] = randomValue(r, depth)
	}
	return object
}

func TestJSONEncoder_MatchesUpstream(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		object := &unstructured.Unstructured{Object: randomMap(r, 3)}
		if r.IntN(5) == 0 {
			object.Object["unusual"] = pick[any](r, map[string]any(nil), []any(nil), 3, json.Number("1.50"), []string{"<"}, math.NaN())
		}
		var got, want bytes.Buffer
		gotErr := jsonEncoder{unstructured.UnstructuredJSONScheme}.Encode(object, &got)
		wantErr := unstructured.UnstructuredJSONScheme.Encode(object, &want)
		if got.String() != want.String() || (gotErr == nil) != (wantErr == nil) {
			t.Fatalf("got %s (%v), want %s (%v)", &got, gotErr, &want, wantErr)
		}
	}
}

func TestCheck_KeysDifferByTypeLabelAndCheck(t *testing.T) {
	seen := map[checkKey]bool{}
	for _, c := range []check{newCheck(), newCheck()} {
		for _, label := range []string{"", "1"} {
			for _, value := range []any{int64(1), int64(11), 1.0, "1", nil, "<nil>", []any{}, []any(nil), map[string]any{}, map[string]any(nil)} {
				key, ok := c.keyOfValue(label, value)
				if !ok || seen[key] || key.hasPassed() {
					t.Errorf("%#v with the label %q has no key of its own", value, label)
				}
				seen[key] = true
				key.recordPass(7)
				if cost, hasPassed := key.lookup(); !hasPassed || cost != 7 {
					t.Errorf("got %v with the cost %d, want a pass with the cost 7", hasPassed, cost)
				}
			}
		}
	}
}
