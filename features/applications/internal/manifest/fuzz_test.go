package manifest

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func identities(objects []*unstructured.Unstructured) (all [][3]string) {
	for _, o := range objects {
		all = append(all, [3]string{o.GetAPIVersion(), o.GetKind(), o.GetName()})
	}
	return all
}

// FuzzManifests checks that the same objects are found after a round trip through JSON and with other line endings,
// and that no text hides the documents after it. An object that the parser misses would be pruned.
func FuzzManifests(f *testing.F) {
	for _, seed := range []string{
		"# comment\n---\n" + yamlObject + "data:\n  script: |\n    a && b *\n...\n---\n" + jsonObject,
		"\ufeff" + jsonObject + "\r\n" + jsonObject,
		"kind: List\nitems:\n- &a " + jsonObject + "\n- <<: *a\n  metadata: {name: b}\n  data: [1.5, ~, !!binary YQ==]\n",
	} {
		if objects, err := new(Parser).Parse([]byte(seed)); len(objects) != 2 {
			f.Fatalf("seed %q: got %d objects and error %v, want 2 objects", seed, len(objects), err)
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		objects, err := new(Parser).Parse([]byte(text))
		if err != nil {
			return
		}
		check := func(variant string, want [][3]string) {
			t.Helper()
			got, err := new(Parser).Parse([]byte(variant))
			if err != nil || !slices.Equal(identities(got), want) {
				t.Errorf("%q: got %q and error %v, want %q", variant, identities(got), err, want)
			}
		}
		want := identities(objects)
		var stream strings.Builder
		for i, o := range objects {
			if o.IsList() || slices.Contains(want[i][:], "") {
				t.Errorf("got %v, want a single object with apiVersion, kind and name", o)
			}
			if err := json.NewEncoder(&stream).Encode(o.Object); err != nil {
				t.Fatal(err)
			}
		}
		check(stream.String(), want)
		if strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") {
			return // The edits below do not work on UTF-16.
		}
		text = strings.TrimSuffix(text, "\n") + "\n"
		check(strings.NewReplacer("\r\n", "\r\n", "\n", "\r\n").Replace(text), want)
		check(text+"---\n"+yamlObject, append(want, [3]string{"v1", "ConfigMap", "a"}))
	})
}
