package restic

import (
	"slices"
	"strings"
	"testing"
)

// A release without supplements knows only the first tag. It must fail, or it would restore the supplement as a directory.
func TestRootTags_ASupplementMakesTheFirstFormatUnreadable(t *testing.T) {
	for _, supplement := range []*supplementInfo{nil, {Name: "flags"}, {Name: "moved", HasDirs: true}} {
		tags, err := rootMetadata{Supplement: supplement}.tags()
		if err != nil {
			t.Fatal(err)
		}
		if _, found, err := parseRootMetadata(tags); err != nil || !found {
			t.Errorf("%+v: got found=%t and %v, want the metadata", supplement, found, err)
		}
		known := slices.DeleteFunc(tags, func(tag string) bool { return !strings.HasPrefix(tag, rootTagPrefix) })
		if _, _, err := parseRootMetadata(known); (err != nil) != (supplement != nil) {
			t.Errorf("%+v: got the error %v from the first format", supplement, err)
		}
	}
}
