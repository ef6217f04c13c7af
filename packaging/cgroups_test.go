package packaging

import (
	"slices"
	"testing"
)

// On cgroup v1, systemd empties the blkio hierarchy when it unloads the last unit with an I/O setting, as after
// `controld reset`. Then exec and exec probes fail in every running container.
func TestNodedUnit_KeepsTheBlkioHierarchyInUse(t *testing.T) {
	const want = "-/bin/systemctl set-property --runtime system.slice IOAccounting=yes"
	if got := unit(t, "noded.service")["Service.ExecStartPre"]; !slices.Contains(got, want) {
		t.Errorf("got ExecStartPre %q, want it to include %q", got, want)
	}
}
