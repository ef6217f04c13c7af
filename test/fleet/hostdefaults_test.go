//go:build cluster

package fleet

import (
	"strings"
	"testing"
)

// To programs, a fleet host must look like a fresh Debian installation. docs/develop/test-fleet.md lists the differences.
func TestHost_MatchesDebianDefaults(t *testing.T) {
	for _, release := range []debianDefaults{
		{codename: "bookworm", tmpMount: "/", tools: "wget gpgv"}, // apt 2 depends on gpgv.
		{codename: "trixie", tmpMount: "/tmp", tools: "wget sqv"},
	} {
		t.Run(release.codename, func(t *testing.T) { checkDebianDefaults(t, release) })
	}
}

// debianDefaults holds what differs between the default installations of Debian's releases.
type debianDefaults struct{ codename, tmpMount, tools string }

func checkDebianDefaults(t *testing.T, release debianDefaults) {
	t.Setenv("FLEET_RELEASE", release.codename)
	f, ctx := scratch(t)
	if err := f.Up(ctx, 1); err != nil {
		t.Fatal(err)
	}
	in := func(script string) string {
		t.Helper()
		out, err := f.Sh(ctx, 1, script)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	for _, c := range []struct{ what, script, want string }{
		{"mounts that are not shared", `findmnt -rno TARGET,PROPAGATION | grep -v ' shared$' || true`, ""},
		{"file system of /tmp and /var/tmp", `stat -c %m /tmp /var/tmp`, release.tmpMount + "\n/"},
		{"release", `. /etc/os-release; echo $VERSION_CODENAME`, release.codename},
		{"tools", `for p in curl wget gpgv sqv iptables containerd; do if command -v $p >/dev/null; then echo $p; fi; done | xargs`, release.tools},
		{"/run", `findmnt -no FSTYPE,OPTIONS /run | grep -o -E '^tmpfs|nosuid|nodev|noexec|mode=755' | xargs`, "tmpfs nosuid nodev noexec mode=755"},
		{"/dev/shm", `findmnt -no OPTIONS /dev/shm | grep -o -E 'nosuid|nodev|noexec' | xargs`, "nosuid nodev"},
		{"/proc, /sys", `findmnt -no OPTIONS /proc; findmnt -no OPTIONS /sys`, "rw,nosuid,nodev,noexec,relatime\nrw,nosuid,nodev,noexec,relatime"},
		{"umask at a login", `umask`, "0022"},
		{"umask of a service", `systemd-run -q --wait --pipe sh -c umask`, "0022"},
		{"open files at a login", `ulimit -Sn`, "1024"},
		{"open files of a service", `systemd-run -q --wait --pipe sh -c 'ulimit -Sn'`, "1024"},
		{"the host's own name", `getent hosts "$(hostname)" | head -n 1`, "127.0.1.1       " + f.Host(1)},
		{"name in /etc/hostname", `cat /etc/hostname`, f.Host(1)},
		{"machine ID", `grep -c -E '^[0-9a-f]{32}$' /etc/machine-id`, "1"},
		{"memory limit of a service", `systemd-run -q --unit limited -p Type=exec -p MemoryMax=50M sleep 60; cd /sys/fs/cgroup
			cat system.slice/limited.service/memory.max 2>/dev/null || cat memory/system.slice/limited.service/memory.limit_in_bytes`, "52428800"},
		{"processes that could get CAP_SYS_TIME (bit 25)", `sed -n 's/^Cap[A-Za-z]*:\t//p' /proc/[0-9]*/status 2>/dev/null | while read -r set; do echo $((0x$set >> 25 & 1)); done | sort -u`, "0"},
		{"failed units", `systemctl list-units --failed --no-legend --plain`, ""},
	} {
		if got := in(c.script); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}

	// Check mount propagation: a service with its own mount namespace sees the host's new mounts, and an unmount
	// through a bind mount also applies to the original.
	in(`systemd-run -q --unit view -p PrivateTmp=yes -p ProtectSystem=yes sleep infinity
		mkdir -p /srv/disk /srv/bind
		mount --bind /srv /srv/bind
		mount -t tmpfs disk /srv/disk`)
	if got := in(`p=$(systemctl show -P MainPID view); grep -c ' /srv/disk ' /proc/$p/mountinfo || true`); got != "1" {
		t.Errorf("a service with a mount namespace of its own sees %s mounts at /srv/disk, want the one that the host made after it started", got)
	}
	in(`umount /srv/bind/disk`)
	if got := in(`findmnt -no TARGET /srv/disk || true`); got != "" {
		t.Error("what was unmounted through a bind is still mounted at its own place; on a real host it is not")
	}

	// A boot clears /tmp, and nothing else of the disk.
	in(`touch /tmp/old /var/tmp/kept; sync`)
	if err := f.Stop(ctx, 1); err != nil {
		t.Fatal(err)
	}
	if err := f.Start(ctx, 1); err != nil {
		t.Fatal(err)
	}
	if got := in(`ls /tmp/old /var/tmp/kept 2>/dev/null || true`); got != "/var/tmp/kept" {
		t.Errorf("after a boot there are %q, want /var/tmp/kept alone", got)
	}
}
