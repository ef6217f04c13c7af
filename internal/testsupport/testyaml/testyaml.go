// Package testyaml makes input that is past the limits, for the tests of the code that reads it.
package testyaml

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

// Expands is a part of the error for Aliases.
const Expands = "expands to more than"

// Aliases returns two top-level keys of 200 KB that expand to 100 MB.
func Aliases() string {
	return "anchor: &a " + strings.Repeat("x", 200_000) + "\naliases: [" + strings.Repeat("*a,", 500) + "]\n"
}

// WantFilesRefused fails the test unless read refuses each of these with little memory: a file with Aliases, and the
// files of WantLargeFilesRefused. The test must not be parallel.
func WantFilesRefused(t *testing.T, read func(path string) error) {
	t.Helper()
	t.Run("aliases", func(t *testing.T) {
		path := writeFile(t, Aliases())
		testalloc.WantRefusal(t, Expands, 32, func() error { return read(path) })
	})
	WantLargeFilesRefused(t, read)
}

// WantLargeFilesRefused fails the test unless read refuses each of these with little memory: a file of 256 MiB, a
// device without an end, and a named pipe without a writer. The test must not be parallel.
func WantLargeFilesRefused(t *testing.T, read func(path string) error) {
	t.Helper()
	large, pipe := writeFile(t, ""), filepath.Join(t.TempDir(), "pipe.yaml")
	if err := os.Truncate(large, 256<<20); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, path, want string
		maxMiB           uint64
	}{
		{name: "large file", path: large, want: "larger than", maxMiB: 32},
		{name: "endless device", path: "/dev/zero", want: "larger than", maxMiB: 200},
		{name: "pipe", path: pipe, want: "is a pipe", maxMiB: 32},
	} {
		// A reader without a limit fails on the large file, and must not go on to exhaust the machine's memory.
		if !t.Run(c.name, func(t *testing.T) {
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { return read(c.path) })
		}) {
			return
		}
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "input.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
