package ceph

import (
	"os"
	"testing"
)

func TestCommandLine_UsesTheInterpreterOfCeph(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, c := range []struct{ program, content, want string }{
		{"ceph", "#!/usr/bin/python3.11\n", "/usr/bin/python3.11"},
		{"ceph", "#! /usr/bin/python3 -s\n", "/usr/bin/python3"},
		{"ceph", "#!/usr/bin/env python3\n", "ceph"},
		{"ceph", "#!/bin/sh\n", "ceph"},
		{"rbd", "#!/usr/bin/python3\n", "rbd"},
	} {
		if err := os.WriteFile(dir+"/"+c.program, []byte(c.content), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := commandLine(c.program)[0]; got != c.want {
			t.Errorf("%s with %q: got %s, want %s", c.program, c.content, got, c.want)
		}
	}
}
