package upgrade

import (
	"slices"
	"strings"
	"testing"
)

func TestVersionNotes(t *testing.T) {
	uniform := map[string][]string{"10": {"a", "b"}}
	for name, tc := range map[string]struct {
		hostsByVersion map[string][]string
		supplied, want []string
	}{
		"all hosts have a supplied version": {uniform, []string{"9", "10", "11"}, nil},
		"the site does not use the supply":  {uniform, nil, nil},
		"a restore reverted the supply":     {uniform, []string{"9"}, []string{"lacks the installed version 10"}},
		"some hosts are older":              {map[string][]string{"10": {"a"}, "9": {"b", "c", "d", "e"}}, []string{"9", "10"}, []string{"9 is installed on b, c, d and 1 more, but other hosts have 10"}},
	} {
		if got := versionNotes(tc.hostsByVersion, tc.supplied); !slices.EqualFunc(got, tc.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
