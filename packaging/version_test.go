package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

func versionCommand(t *testing.T, content, commitTime string) *exec.Cmd {
	t.Helper()
	file := filepath.Join(t.TempDir(), "VERSION")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return exec.CommandContext(t.Context(), "./version", file, commitTime)
}

func TestVersion_LaterBuildsSortLater(t *testing.T) {
	previous := "0.1.0~2203"
	for _, c := range []struct{ content, commitTime, want string }{
		{"0.2.0\n", "0", "0.2.0~git19700101000000"},
		{"0.2.0\r\n", "1799999999", "0.2.0~git20270115075959"},
		{"0.2.0 1800000000\n", "1800000000", "0.2.0"},
		{"0.2.0 1800000000 \r\n", "1800000001", "0.2.0+git20270115080001"},
		{"0.10.0", "1800000002", "0.10.0~git20270115080002"},
		{"0.10.0 1800000003", "0", "0.10.0"}, // an archive whose files have lost their times
	} {
		got := strings.TrimSpace(mustRun(t, versionCommand(t, c.content, c.commitTime)))
		if got != c.want {
			t.Errorf("%q at %s: got %s, want %s", c.content, c.commitTime, got, c.want)
		}
		// The Makefile appends these for uncommitted changes and for FIPS.
		for _, suffix := range []string{"", "+1800000009", "+fips"} {
			if apt.Compare(got, previous+suffix) <= 0 {
				t.Errorf("got %s, want a version after %s", got, previous+suffix)
			}
		}
		previous = got
	}
}

func TestVersion_RefusesAMalformedFile(t *testing.T) {
	for _, content := range []string{"", "v0.2.0", "0.2", "0.2.0 2027-01-15", "0.2.0\n0.3.0"} {
		if out, err := versionCommand(t, content, "1").CombinedOutput(); err == nil || !strings.Contains(string(out), "must hold a release number") {
			t.Errorf("%q: got %q and %v, want a refusal", content, out, err)
		}
	}
}
