// Package fakeprogram replaces a host program with a shell script in a unit test.
package fakeprogram

import (
	"os"
	"path/filepath"
	"testing"
)

// Install makes a program the only one in PATH. It runs the branches of a shell's case statement on its arguments. calls
// returns the arguments of all its runs, one run on each line.
func Install(t testing.TB, name, branches string) (calls func() string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	script := "#!/bin/sh\necho \"$*\" >>\"$0.calls\"\ncase \"$*\" in\n" + branches + "\nesac\n"
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(path))
	return func() string {
		data, _ := os.ReadFile(path + ".calls") // It is missing before the first call.
		return string(data)
	}
}
