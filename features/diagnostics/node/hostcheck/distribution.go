package hostcheck

import (
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// profiledPaths has the paths to which AppArmor attaches the profiles of the OCI runtimes.
var profiledPaths = map[string]string{"runc": "/usr/sbin/runc", "crun": "/usr/bin/crun"}

// AppArmor checks that the OCI runtime, runc or crun, can signal containers. AppArmor 4 (Ubuntu 24.04 and later) attaches a
// profile to it, and the container profile that is compiled into containerd must accept signals from it (containerd pull
// request 10123). Distributions backport that rule, so the executable is searched instead of comparing versions.
func (h Host) AppArmor(containerdExecutable, runtime string) health.Result {
	if !strings.Contains("\n"+h.read("/sys/kernel/security/apparmor/profiles"), "\n"+runtime+" (") {
		return health.CheckAppArmor.Pass(runtime + " has no AppArmor profile")
	}
	executable := h.read(containerdExecutable)
	if strings.Contains(executable, "peer="+runtime) {
		return health.CheckAppArmor.Pass("containerd's AppArmor profile accepts signals from " + runtime)
	}
	const fix = "install the current containerd package of this distribution release, and reboot"
	if executable == "" || !h.exists(profiledPaths[runtime]) {
		return health.CheckAppArmor.Warn(runtime+" has an AppArmor profile, and containerd's profile may reject its signals, so pods may stay Terminating", fix)
	}
	return health.CheckAppArmor.Fail("containerd's AppArmor profile rejects signals from "+runtime+", so pods would stay Terminating", fix)
}

// Resolver reports where pods get their upstream name servers. They cannot reach the stub of systemd-resolved.
func (h Host) Resolver() health.Result {
	const upstream = "/run/systemd/resolve/resolv.conf"
	switch {
	case !regexp.MustCompile(`(?m)^\s*nameserver\s+127\.0\.0\.53\b`).MatchString(h.read("/etc/resolv.conf")):
		return health.CheckResolver.Pass("names outside the cluster are resolved as /etc/resolv.conf specifies")
	case !h.exists(upstream):
		return health.CheckResolver.Warn("/etc/resolv.conf names the stub of systemd-resolved, which is not running, so pods cannot resolve names outside the cluster",
			"run `systemctl enable --now systemd-resolved`, or list the site's name servers in /etc/resolv.conf")
	}
	return health.CheckResolver.Pass("this host uses systemd-resolved, so pods get the name servers in " + upstream)
}

// Multipath warns if multipathd may claim every SCSI disk, as it does on a default Ubuntu Server. noded's own iSCSI
// volumes use its maps, but a CSI driver that mounts the disk itself finds it busy.
func (h Host) Multipath() health.Result {
	if !h.exists("/run/multipathd.pid") {
		return health.CheckMultipath.Pass("multipathd is not running")
	}
	restriction := regexp.MustCompile(`(?m)^\s*(blacklist\s*\{|find_multipaths\s+"?(strict|yes|on)\b)`)
	files := append(h.glob("/etc/multipath/conf.d/*.conf"), "/etc/multipath.conf")
	if slices.ContainsFunc(files, func(file string) bool { return restriction.MatchString(h.read(file)) }) {
		return health.CheckMultipath.Pass("multipathd is restricted to selected disks")
	}
	return health.CheckMultipath.Warn("multipathd may claim the disks that a CSI driver attaches, which then fail to mount",
		"if you use such a driver, add its disks to the blacklist in /etc/multipath.conf and run `systemctl restart multipathd`")
}
