package main

import (
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// loadCurrentTree loads this checkout once, so that all tests share its linked programs.
var loadCurrentTree func() (*sourceTree, error)

func TestMain(m *testing.M) {
	scratch, err := os.MkdirTemp("", "compat")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	loadCurrentTree = sync.OnceValues(func() (*sourceTree, error) { return loadTree("../..", scratch) })
	m.Run()
}

func currentTree(t *testing.T) *sourceTree {
	t.Helper()
	tree, err := loadCurrentTree()
	if err != nil {
		t.Fatal(err)
	}
	addSourceToTestCacheKey(t, tree)
	return tree
}

// TestReleases_EveryFeatureIsStillOffered compares the current source with each release in testdata.
func TestReleases_EveryFeatureIsStillOffered(t *testing.T) {
	releases, err := os.ReadDir("testdata")
	if err != nil || len(releases) == 0 {
		t.Fatalf("got %d releases in testdata (%v), want at least one", len(releases), err)
	}
	tree := currentTree(t)
	for _, release := range releases {
		for _, s := range surfaces {
			if release.Name() == "5edfa3c" && s.name == "stored-fields" { // They are recorded from the next release on.
				continue
			}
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

// addSourceToTestCacheKey keeps `go test` from reusing a result after the product has changed. The test cache does not see
// what subprocesses read, but it does record the size and time of every entry of a directory that the test reads.
func addSourceToTestCacheKey(t *testing.T, tree *sourceTree) {
	t.Helper()
	dirs := []string{tree.root} // for go.mod and go.sum
	for _, p := range tree.packages {
		dirs = append(dirs, p.Dir)
	}
	for _, dir := range dirs {
		if _, err := os.ReadDir(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// readFeatures parses a file that features.String wrote.
func readFeatures(t *testing.T, file string) features {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	out, section := features{}, ""
	for line := range strings.Lines(string(text)) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[' && line[len(line)-1] == ']':
			section = line[1 : len(line)-1]
		default:
			out[feature{section, line}] = true
		}
	}
	if len(out) == 0 {
		t.Fatalf("%s lists nothing, want the features of a release", file)
	}
	return out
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
