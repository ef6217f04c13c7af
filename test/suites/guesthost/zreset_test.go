//go:build cluster

package guesthost

import "testing"

// TestReset_RemovesSlices runs last because of its file name. After it, the host is not a node until the next `host
// up`.
func TestReset_RemovesSlices(t *testing.T) {
	runOnHost(t, "test -d %s; noded reset --yes; systemctl daemon-reload", podsCgroup)
	if left := runOnHost(t, "{ systemctl list-units --all --plain --no-legend; ls /sys/fs/cgroup /run/systemd/transient; } | grep kubepods || true"); left != "" {
		t.Errorf("got leftover slices %s, want none", left)
	}
}
