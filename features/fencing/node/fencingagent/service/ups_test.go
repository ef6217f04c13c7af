package service

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCutUPSOutlets_OnlyAfterAPowerFailure(t *testing.T) {
	for _, c := range []struct {
		name, upsmon string
		want         bool
	}{
		{name: "upsmon has begun the shutdown", upsmon: "exit 0", want: true},
		{name: "an ordinary shutdown", upsmon: "exit 1"},
	} {
		dir := t.TempDir()
		t.Setenv("PATH", dir)
		for name, script := range map[string]string{
			"systemd-run": `while [ "${1#--}" != "$1" ]; do shift; done; exec "$@"`,
			"upsmon":      c.upsmon,
			"upsdrvctl":   `: >"$PATH/$1"`,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := cutUPSOutlets(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, "shutdown")); (err == nil) != c.want {
			t.Errorf("%s: got a shutdown of the UPS: %t, want %t", c.name, err == nil, c.want)
		}
	}
}
