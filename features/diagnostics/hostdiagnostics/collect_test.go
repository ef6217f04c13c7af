package hostdiagnostics

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

func TestCollect_EndlessOutputIsTruncated(t *testing.T) {
	const limit = 4000
	list := []source{{name: "a", command: "echo small"}, {name: journalDirectory + "z", command: "seq 99999 -1 1"}}
	for _, name := range []string{"b", "c", "d", "e", "f"} {
		list = append(list, source{name: name, command: "yes endless"})
	}
	files, total := collect(t.Context(), list, limit, redact.New()), 0
	for _, f := range files {
		total += len(f.Content)
		if f.Truncated != (f.Name != "a") || f.Error != "" || !strings.HasSuffix(string(f.Content), "\n") {
			t.Errorf("%s: got %q, truncated %t, error %q, want whole lines, and only the large files truncated", f.Name, f.Content, f.Truncated, f.Error)
		}
	}
	if total > limit || total < limit*9/10 {
		t.Errorf("got %d bytes, want almost %d", total, limit)
	}
	if got := string(files[len(files)-1].Content); !strings.HasSuffix(got, "99998\n99999\n") {
		t.Errorf("got the journal %q, want it to end with the newest entries", got)
	}
}

func TestCollect_FailedCommandsAreReported(t *testing.T) {
	redactor := redact.New()
	redactor.Add("host-credential")
	files := collect(t.Context(), []source{
		{name: "a", command: "cat /nonexistent/host-credential"},
		{name: "b", command: "no-such-program"},
		{name: "c", command: "no-such-program", optional: true},
	}, MaxBytes, redactor)
	if len(files) != 2 || !strings.Contains(files[0].Error, "/nonexistent/"+redact.Marker) || !strings.Contains(files[1].Error, "not found") {
		t.Errorf("got %+v, want redacted errors for a and b, and no c", files)
	}
}

func TestCollect_CommandHangs(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	files := collect(ctx, []source{{name: "a", command: "sleep 60"}}, MaxBytes, redact.New())
	if got, want := files[0].Error, "sleep did not finish in time"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestContainerdSettings_OnlyAllowedKeys(t *testing.T) {
	const allowed = "version = 2\n  [plugins.\"cri\".registry.configs.\"r\".auth]\n"
	if got := (source{allowedLines: containerdSettings}).filter(allowed + "  username = \"a\"\n  X-Custom = [\"b\"]\n"); got != allowed {
		t.Errorf("got %q, want %q", got, allowed)
	}
}
