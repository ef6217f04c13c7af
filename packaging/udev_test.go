package packaging

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestUdevRules_HideVolumesAndNothingElse(t *testing.T) {
	const file = "udev/59-tripod-volumes.rules"
	install, err := os.ReadFile("deb/noded.install")
	if want := "packaging/" + file + " usr/lib/udev/rules.d/"; err != nil || !strings.Contains(string(install), want) {
		t.Fatalf("got noded.install %q and %v, want the line %q", install, err, want)
	}
	rules, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	matches := func(key, value string) bool {
		flat := strings.NewReplacer("/", ":") // udev's * matches / too
		for _, m := range regexp.MustCompile(regexp.QuoteMeta(key)+`=="([^"]*)"`).FindAllStringSubmatch(string(rules), -1) {
			for pattern := range strings.SplitSeq(m[1], "|") {
				if ok, _ := path.Match(flat.Replace(pattern), flat.Replace(value)); ok {
					return true
				}
			}
		}
		return false
	}
	for _, c := range []struct {
		key, value string
		want       bool
	}{
		{"{loop/backing_file}", "/var/lib/noded/disks/volumes/pvc-0a1b-1/disk", true},
		{"{loop/backing_file}", "/srv/volumes/machine/disk", false},
		{"{loop/backing_file}", "/var/lib/noded/disks/.new-backup-123/disk", true},
		{"{dm/name}", "tripod.loop3", true},
		{"{dm/name}", "tripod.loop4.snapshot", true},
		{"{dm/name}", "tripod-root", false},
		{"{DM_LV_NAME}", "vol-pvc-0a1b", true},
		{"{DM_LV_NAME}", "trash-pvc-0a1b", true},
		{"{DM_LV_NAME}", "vol-root", false},
		{"{pool_ns}", "pvc-0a1b", true},
		{"{pool_ns}", "backup-x7", true},
		{"{pool_ns}", "", false},
	} {
		if got := matches(c.key, c.value); got != c.want {
			t.Errorf("%s %s: matched = %t, want %t", c.key, c.value, got, c.want)
		}
	}
}

// udevScript makes the file $2 an LVM physical volume on a loop device, and prints what udev, unpacked in $1, would do with
// that device under Debian's rules and ours. Its mounts keep udev and LVM away from the state of the machine.
const udevScript = `set -eu
rules=$PWD/udev
cd "$3"
mkdir -p "$(dirname "$2")" rules.d
truncate -s 8M "$2"
udev=$1
[ -d "$udev/bin" ] || udev=$1/usr # Debian 13's package has its files in /usr.
cp "$udev/lib/udev/rules.d/60-persistent-storage.rules" /lib/udev/rules.d/69-lvm.rules "$rules"/*.rules rules.d
loop=$(losetup --find --show "$2")
trap 'losetup --detach "$loop"' EXIT
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev
mknod "$loop" b $(tr : ' ' <"/sys/block/${loop#/dev/}/dev")
mknod /dev/null c 1 3
mknod /dev/urandom c 1 9
mount --bind rules.d /lib/udev/rules.d
LVM_SYSTEM_DIR=/run/lvm-test lvm pvcreate --quiet "$loop"
"$udev/bin/udevadm" test --action change "/sys/block/${loop#/dev/}"
`

func TestUdevRules_HostDoesNotScanLVMInsideAVolume(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "lvm")
	udev := prerequisite.UnpackedPackage(t, "udev")
	for file, want := range map[string]bool{"volumes/pvc-0a1b/disk": false, "machines/web/disk": true} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", udevScript, "sh", udev, file, t.TempDir())
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", file, err, out)
		}
		if got := strings.Contains(string(out), "lvm pvscan"); got != want {
			t.Errorf("%s: udev runs pvscan: got %t, want %t\n%s", file, got, want, out)
		}
	}
}
