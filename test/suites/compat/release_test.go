//go:build system

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// TestReleases_EveryFeatureIsStillOffered compares the current source with each release in testdata.
func TestReleases_EveryFeatureIsStillOffered(t *testing.T) {
	prerequisite.Root(t)
	prerequisite.Programs(t, "unshare")
	releases, err := os.ReadDir("testdata")
	if err != nil || len(releases) == 0 {
		t.Fatalf("got %d releases in testdata (%v), want at least one", len(releases), err)
	}
	tree := currentTree(t)
	for _, release := range releases {
		for _, s := range surfaces {
			t.Run(release.Name()+"/"+s.name, func(t *testing.T) {
				released := readFeatures(t, filepath.Join("testdata", release.Name(), s.name+".txt"))
				current, err := s.listFeatures(tree, released)
				if err != nil {
					t.Fatal(err)
				}
				for _, f := range released.missingFrom(current) {
					t.Errorf("removed or changed since the release: %s%s", f, featuresWithSameName(f, current))
				}
			})
		}
	}
}

// featuresWithSameName returns the current features with the same name as f, for the failure message.
func featuresWithSameName(f feature, current features) string {
	name := func(f feature) string {
		if commandLine, _, isExitCode := strings.Cut(f.text, " exits with "); isExitCode {
			return commandLine
		}
		if word, _, _ := strings.Cut(f.text, " "); word != "GET" && word != "POST" && word != "PUT" {
			return word
		}
		return f.text
	}
	found := features{}
	for c := range current {
		if c.section == f.section && name(c) == name(f) {
			found[c] = true
		}
	}
	var b strings.Builder
	for _, c := range found.sorted() {
		b.WriteString("\n\tgot " + c.text)
	}
	return b.String()
}
