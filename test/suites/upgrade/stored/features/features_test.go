package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/suites/upgrade/stored/internal/archive"
)

func TestReleasedFeatures_OpenWhole(t *testing.T) {
	prerequisite.LoopDevices(t)
	files, err := filepath.Glob("testdata/*.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("no archives in testdata: %v", err)
	}
	for _, file := range files {
		want, err := os.ReadFile(strings.TrimSuffix(file, ".tar.gz") + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := archive.Unpack(file, dir); err != nil {
			t.Fatal(err)
		}
		for _, opening := range []string{"first", "second"} { // The second finds whatever the first has written.
			if got, err := describe(t.Context(), dir); err != nil || got != string(want) {
				t.Errorf("%s, %s opening: got (%v)\n%s\nwant\n%s", file, opening, err, got, want)
			}
		}
	}
}
