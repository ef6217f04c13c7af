//go:build system

package ceph_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// isolatedCephVolume adds Ceph's files in $1 to /usr, and runs the script $3 in the directory $2. Creating an OSD needs
// device-mapper, so the end of the script is replaced by two of its steps. ceph-authtool and lvs only record their arguments.
const isolatedCephVolume = `set -eu
mount -t overlay overlay -o "lowerdir=$1/usr:/usr" /usr
mount -t tmpfs tmpfs /var/lib
mkdir -p /var/lib/ceph/osd/ceph-0
cd "$2"
printf '#!/bin/sh\necho "$0 $*" >>%s/calls\n' "$2" | tee ceph-authtool >lvs
chmod +x ceph-authtool lvs
PATH=$2:$PATH /usr/bin/python3 -I -c "$3" '["--config", "the filter"]'
/usr/bin/ceph-authtool --print-key --name=osd.0 /var/lib/ceph/osd/ceph-0/keyring
`

func TestCephVolumeScript_HidesTheKeyAndFiltersLVM(t *testing.T) {
	dir, key := t.TempDir(), string(ceph.NewKey())
	script := strings.Replace(ceph.CephVolumeScript, "main.Volume()", `from ceph_volume.api import lvm
from ceph_volume.devices.lvm.prepare import prepare_utils
conf.cluster, system.chown = "ceph", os.stat
prepare_utils.write_keyring("0", "`+key+`")
lvm.get_lvs()`, 1)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", isolatedCephVolume, "sh", prerequisite.UnpackedPackage(t, "ceph"), dir, script)
	cmd.SysProcAttr, cmd.Stderr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}, t.Output()
	if out, err := cmd.Output(); err != nil || !strings.Contains(string(out), key) {
		t.Fatalf("got the keyring's key %q and error %v, want %s", out, err, key)
	}
	calls, err := os.ReadFile(dir + "/calls")
	if err != nil || strings.Contains(string(calls), key) || !strings.Contains(string(calls), "--config the filter") {
		t.Errorf("got the calls %q and error %v, want lvs with the filter, and no key", calls, err)
	}
}
