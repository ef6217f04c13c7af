//go:build cluster

package node

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// baseline selects the noded that takes the place of the kubelet: a released commit, or the absolute path of a binary.
// It is usually empty.
var baseline = os.Getenv("TRIPOD_BENCH_BASELINE")

func baselineBinary(t *testing.T) string {
	t.Helper()
	if filepath.IsAbs(baseline) {
		return baseline
	}
	dir := t.TempDir()
	extract := exec.CommandContext(t.Context(), "bash", "-euc", `packages=$(RELEASE=$0 ../../tools/released packages); dpkg-deb -x "$packages"/noded_*.deb "$1"`, baseline, dir)
	if output, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("extract the noded of %s: %v\n%s", baseline, err, output)
	}
	return filepath.Join(dir, "usr/bin/noded")
}

// switchToBaseline runs the baseline's noded on a drained node until the test ends.
func switchToBaseline(t *testing.T, host int) node {
	t.Helper()
	program, err := os.Open(baselineBinary(t))
	testbed.Must(t, err)
	defer program.Close()

	const path = "/opt/noded-baseline"
	writeHostFile(t, host, path, "755", program)
	h := bed.Host(host)
	// Stopping both units releases the protected tables, which a noded without a standby could not change.
	h.Run(t, "systemctl stop noded noded-standby; mount --bind "+path+" /usr/bin/noded")
	t.Cleanup(func() {
		h.Run(t, "umount --lazy /usr/bin/noded; rm "+path+"; systemctl unmask --runtime noded-standby; systemctl restart noded noded-standby")
		eventually(t, "the cluster is healthy", bed.CheckHealthy)
	})
	units := []string{"noded", "noded-standby"}
	if _, err := h.Try("noded standby --help", "--stop"); err != nil {
		h.Run(t, "systemctl mask --runtime noded-standby")
		units = []string{"noded"}
	}
	h.Run(t, "systemctl start noded")
	return newNode(t, "baseline", host, units...)
}
