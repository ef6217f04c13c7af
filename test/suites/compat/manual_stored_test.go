//go:build system

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A field that is added to a released format needs an entry, because the release drops it when it rewrites the data.
func TestManual_ListsAddedStoredFields(t *testing.T) {
	current, err := storedFields(currentTree(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../docs/develop/stored-formats.md")
	if err != nil {
		t.Fatal(err)
	}
	recorded, err := filepath.Glob("testdata/*/stored-fields.txt")
	if err != nil || len(recorded) == 0 {
		t.Fatalf("got no recorded fields: %v", err)
	}
	pathOf := func(f feature) []string { return strings.Split(strings.Fields(f.text)[0], ".") }
	released := features{} // every path and its prefixes
	for _, file := range recorded {
		for f := range readFeatures(t, file) {
			for path := pathOf(f); len(path) > 0; path = path[:len(path)-1] {
				released.add(f.section, "%s", strings.Join(path, "."))
			}
		}
	}
	added := features{}
	for f := range current {
		path := pathOf(f)
		for i, name := range path {
			if !released[feature{f.section, strings.Join(path[:i+1], ".")}] {
				added.add(f.section, "%s", strings.TrimRight(name, "[]"))
				break
			}
		}
	}
	for _, f := range added.sorted() {
		field := regexp.MustCompile("[`.]" + regexp.QuoteMeta(f.text) + "`")
		if !slices.ContainsFunc(strings.Split(string(page), "\n"), func(line string) bool {
			return strings.Contains(line, f.section) && (f.text == "" || field.MatchString(line))
		}) {
			t.Errorf("%s has the new field `%s`: add it to \"Added fields\" in docs/develop/stored-formats.md", f.section, f.text)
		}
	}
}
