//go:build cluster

package node

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/test/internal/testbed"
)

// baselineRelease is the released commit whose noded takes the place of the kubelet. It is usually empty.
var baselineRelease = os.Getenv("TRIPOD_BENCH_BASELINE")

// switchToBaseline runs the noded of baselineRelease on a drained node until the test ends.
func switchToBaseline(t *testing.T, host int) node {
	t.Helper()
	dir := t.TempDir()
	extract := exec.CommandContext(t.Context(), "bash", "-euc", `packages=$(RELEASE=$0 ../../../upgrade/released packages); dpkg-deb -x "$packages"/noded_*.deb "$1"`, baselineRelease, dir)
	if output, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("extract the noded of %s: %v\n%s", baselineRelease, err, output)
	}
	program, err := os.Open(filepath.Join(dir, "usr/bin/noded"))
	testbed.Must(t, err)
	defer program.Close()

	const path = "/opt/noded-baseline"
	writeHostFile(t, host, path, "755", program)
	bed.Host(host).Run(t, "mount --bind "+path+" /usr/bin/noded")
	t.Cleanup(func() {
		bed.Host(host).Run(t, "umount --lazy /usr/bin/noded && rm "+path+" && systemctl restart noded")
		eventually(t, "the cluster is healthy", bed.CheckHealthy)
	})
	bed.Host(host).Run(t, "systemctl restart noded")
	return newNode(t, "baseline", host, "noded")
}
