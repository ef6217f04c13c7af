package main

import (
	"log"
	"os"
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
	loadCurrentTree = sync.OnceValues(func() (*sourceTree, error) { return loadTree("../../..", scratch) })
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
