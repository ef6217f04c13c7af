//go:build cluster

package guesthost

import (
	"strings"
	"testing"
)

func TestPlatform_IsDebian13(t *testing.T) {
	for _, c := range []struct{ what, script, want string }{
		{"release", `. /etc/os-release; echo $VERSION_CODENAME`, "trixie"},
		{"kernel", `uname -r | grep -o deb13`, "deb13"},
		{"cgroup mounts", `findmnt -rn -t cgroup,cgroup2 -o FSTYPE,TARGET`, "cgroup2 /sys/fs/cgroup"},
		{"udev and AppArmor", `systemctl is-active systemd-udevd apparmor || true`, "active\nactive"},
		{"udev's record of the root disk", `udevadm info -q property --property ID_FS_TYPE /dev/nvme0n1`, "ID_FS_TYPE=ext4"},
		{"Debian's AppArmor profile for runc", `grep '^runc ' /sys/kernel/security/apparmor/profiles`, "runc (unconfined)"},
		{"failed units", `systemctl list-units --failed --no-legend --plain`, ""},
		{"path of curl", `command -v curl || true`, ""},
	} {
		if got := runOnHost(t, "%s", c.script); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
	if got := waitForHealthyNode(t).Status.NodeInfo.OSImage; !strings.Contains(got, "trixie") {
		t.Errorf("got the OS image %q in the Node, want trixie", got)
	}
}
