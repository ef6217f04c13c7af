//go:build cluster

package guesthost

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// copyChronyFromBundle gives the host the bundle's indexes and chrony, because its disk does not have the bundle.
func copyChronyFromBundle(t *testing.T) {
	const script = `tar -c InRelease Packages* dists pool/*/chrony_* | "$0" in tar -xC /srv/repo`
	cmd := exec.CommandContext(t.Context(), "bash", "-o", "pipefail", "-c", script, filepath.Join(fleet.Top(), "test/harness/guest/host"))
	cmd.Dir = filepath.Join(bed.State, "repo")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("copy the bundle: %v\n%s", err, out)
	}
}

// The virtual machine is the only test host with a clock of its own, so only this test steps a clock.
func TestClock_IsSetByJoinAndChrony(t *testing.T) {
	for i := 1; i <= testbed.Hosts; i++ {
		t.Cleanup(func() {
			bed.Host(i).Run(t, fleet.PurgeChronyScript)
		})
		bed.Host(i).Run(t, fleet.InstallChronyScript)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(runOnHost(t, "journalctl -n 60 -u chrony"))
		}
		runOnHost(t, "touch /etc/tripod/time-sync.disabled; dpkg --purge chrony")
	})
	copyChronyFromBundle(t)
	clockIsRight := func() error {
		before := time.Now().Unix()
		got := readInts(t, "date +%%s")[0]
		if after := time.Now().Unix(); got < before-2 || got > after+2 {
			return fmt.Errorf("the clock is %d s off", got-after)
		}
		return nil
	}
	token := bed.Host(1).Run(t, "controld token --role node -o token")
	join := "noded join " + token

	if out := runOnHost(t, "date -s '-3 years'; ! %s 2>&1", join); !strings.Contains(out, "--set-clock") {
		t.Errorf("got %q, want a refusal that names --set-clock", out)
	}
	runOnHost(t, "echo y | script -qec '%s' /dev/null; test ! -e /usr/sbin/chronyd", join)
	testbed.Must(t, clockIsRight())

	t.Log(runOnHost(t, "rm /etc/tripod/time-sync.disabled; date -s '+5 hours'; %s --set-clock", join))
	testbed.Must(t, clockIsRight())
	runOnHost(t, "chronyc waitsync 120 0 0 2; grep -q enforce /proc/$(systemctl show -P MainPID chrony)/attr/current")

	runOnHost(t, "systemctl stop chrony; date -s '-20 years'; systemctl start chrony")
	await(t, "chrony corrects a clock that was wrong when it started", clockIsRight)
	runOnHost(t, "date -s '+3 hours'")
	await(t, "chrony corrects a clock that jumped later", clockIsRight)
	waitForHealthyNode(t)
}
