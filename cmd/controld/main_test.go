package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandLine_RejectsTypos(t *testing.T) {
	for line, want := range map[string]string{
		"snapshot sav /mnt/x.db": `unknown command "sav" for "controld snapshot"`,
		"member remov host3":     `unknown command "remov" for "controld member"`,
		"peer remov host3":       "unknown command",
		"certificates rotat":     "Usage: controld certificates",
		"join":                   "Usage: controld join TOKEN@HOST",
		"statsu":                 `unknown command "statsu" for "controld"`,
		"snapshot verify":        "Usage: controld snapshot verify SNAPSHOT",
		"status --oops":          "Usage: controld status",
	} {
		c := root()
		c.SetOut(io.Discard)
		c.SetArgs(strings.Fields(line))
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestConfig_PrintsAndValidatesFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "controld.yaml")
	for text, want := range map[string]struct{ printed, fails string }{
		"apiPort: 7443\n": {"apiPort: 7443", ""},
		"apiPrt: 7443\n":  {"", "apiPrt: unknown key: did you mean apiPort?"},
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{{"config"}, {"config", "--check"}} {
			var out strings.Builder
			c := root()
			c.SetOut(&out)
			c.SetArgs(append(args, "--config", path))
			err := c.Execute()
			if (err == nil) != (want.fails == "") || err != nil && !strings.Contains(err.Error(), want.fails) {
				t.Errorf("%s %v: got %v, want %q", text, args, err, want.fails)
			}
			if printed := out.String(); len(args) == 1 && !strings.Contains(printed, want.printed) || len(args) > 1 && printed != "" {
				t.Errorf("%s %v: got output %q, want %q, or nothing with --check", text, args, printed, want.printed)
			}
		}
	}
}
