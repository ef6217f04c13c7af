package cgroups

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Errors list every hierarchy. In an unstable order, a repeated error would look like a new one.
func TestRoots_Sorted(t *testing.T) {
	m := &Manager{v1: map[string]string{}}
	for _, c := range []string{"pids", "cpu", "memory", "blkio", "devices", "freezer"} {
		m.v1[c] = filepath.Join(t.TempDir(), c)
		if err := os.Mkdir(m.v1[c], 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for range 20 {
		if got := m.roots(); len(got) != 6 || !slices.IsSorted(got) {
			t.Fatalf("got %q, want six sorted paths", got)
		}
	}
}
