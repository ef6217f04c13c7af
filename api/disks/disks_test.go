package disks

import (
	"strings"
	"testing"
)

func TestHandle_RoundTrip(t *testing.T) {
	for _, name := range []string{"pvc-0b9a6c1e-3a52-4f0c-8a39-2f4c7c7d1f5a", "x", "A_b.c", strings.Repeat("n", 120)} {
		pool, got, err := ParseHandle(Handle("fast-1", name))
		if err != nil || pool != "fast-1" || got != name {
			t.Errorf("%s: got pool %q, name %q and error %v, want the original pool and name", name, pool, got, err)
		}
	}
}

// A handle becomes a path on the host, so it must not escape its pool.
func TestParseHandle_RejectsUnsafeNames(t *testing.T) {
	for _, h := range []string{"", "/", "default", "default/", "/x", "default/..", "default/.", "default/.x", "default/a/b", "../x", "default/-f", "Default/x",
		"default/a b", "default/a\nb", "default/" + strings.Repeat("n", 121), "-a/x", "a-/x"} {
		if pool, name, err := ParseHandle(h); err == nil || !strings.Contains(err.Error(), "it must have the form POOL/NAME") {
			t.Errorf("%q: got volume %q in pool %q and %v, want an error that gives the form of a handle", h, name, pool, err)
		}
	}
	longest := strings.Repeat("n", 120)
	if pool, name, err := ParseHandle("default/" + longest); err != nil || pool != "default" || name != longest {
		t.Errorf("got volume %q in pool %q and %v, want the longest name accepted", name, pool, err)
	}
}
