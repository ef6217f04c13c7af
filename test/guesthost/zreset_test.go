package guesthost

import "testing"

// TestAResetLeavesNoSlices comes last, by the name of its file: the host is no node after it, until the next `host up`.
func TestAResetLeavesNoSlices(t *testing.T) {
	in(t, "test -d %s; noded reset --yes; systemctl daemon-reload", allPods)
	if left := in(t, "{ systemctl list-units --all --plain --no-legend; ls /sys/fs/cgroup /run/systemd/transient; } | grep kubepods || true"); left != "" {
		t.Errorf("there is %s", left)
	}
}
