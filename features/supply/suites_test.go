package supply

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestCollect_KeepsTheCurrentVersionsOfEachSuite(t *testing.T) {
	items := map[string]Item{}
	for _, key := range []string{"libc6_1_amd64", "libc6_2_amd64", "libc6_3_amd64/debian-bookworm",
		"libc6_3_amd64/debian-trixie", "libc6_4_amd64/debian-trixie", "libc6_5_amd64/debian-trixie"} {
		name, suite, _ := strings.Cut(key, "/")
		items[key] = Item{Name: name, Suite: suite, Control: "Package: libc6\n"}
	}
	_, got := collectWithoutRoom(items, nil, nil, 0)
	if want := []string{"libc6_1_amd64", "libc6_3_amd64/debian-trixie"}; !slices.Equal(got, want) {
		t.Errorf("of %v: got %v collected, want %v", slices.Sorted(maps.Keys(items)), got, want)
	}
}
