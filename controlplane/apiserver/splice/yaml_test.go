package splice

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// randomText mixes what makes YAML quote a string, fold it, or write it as a block.
func randomText(rng *rand.Rand) string {
	parts := []string{"a", "1", "true", " ", "\n", "\n\n", "\t", ": ", " #", "- ", "---", "...", "'", `"`, "é", "\u2028", "\x00", strings.Repeat("word ", 15)}
	var text strings.Builder
	for range rng.IntN(5) {
		text.WriteString(parts[rng.IntN(len(parts))])
	}
	return text.String()
}

func randomValue(rng *rand.Rand, depth int) any {
	switch n := rng.IntN(5); {
	case n == 0 && depth > 0:
		return map[string]any{"a" + randomText(rng): randomValue(rng, depth-1), "b": randomValue(rng, depth-1)}
	case n == 1 && depth > 0:
		return []any{randomValue(rng, depth-1), randomValue(rng, depth-1)}[:rng.IntN(3)]
	case n == 2:
		return []any{nil, true, 7, 0.5, 1e30}[rng.IntN(5)]
	}
	return randomText(rng)
}

func TestYAML_SplicedListMatchesTheWholeList(t *testing.T) {
	must := func(encoded []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return encoded
	}
	marshalList := func(items []map[string]any) []byte {
		return must(yaml.Marshal(map[string]any{"apiVersion": "v1", "items": items, "kind": "List"}))
	}
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		head, end, err := splitAroundItemsYAML(marshalList([][]map[string]any{nil, {}}[seed%2]), nil, nil)
		got := must(head, err)
		items := make([]map[string]any, 1+rng.IntN(3))
		for i := range items {
			items[i] = map[string]any{"data": randomValue(rng, 3), "spec": randomValue(rng, 3)}
			got = append(got, must(MarshalYAMLItem(items[i]))...)
		}
		if got, want := append(got, end...), marshalList(items); !bytes.Equal(got, want) {
			t.Fatalf("seed %d:\n got %q\nwant %q", seed, got, want)
		}
	}
}
