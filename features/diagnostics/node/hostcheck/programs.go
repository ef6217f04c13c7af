package hostcheck

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
)

// CNIPlugins checks that dirs have the plugins of the built-in pod network. It only warns, because another CNI brings its
// own plugins.
func (h Host) CNIPlugins(dirs []string) health.Result {
	missing := slices.DeleteFunc([]string{"bridge", "host-local", "loopback", "portmap"}, func(name string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return h.exists(filepath.Join(dir, name)) })
	})
	if len(missing) > 0 {
		return health.CheckCNIPlugins.Warn("CNI plugins are missing in "+strings.Join(dirs, " and ")+": "+strings.Join(missing, ", "),
			"run `apt-get install containernetworking-plugins`, or add their directory to network.cniBinDirs in noded.yaml")
	}
	return health.CheckCNIPlugins.Pass("the plugins of the built-in pod network are installed")
}

// Programs checks that the programs that noded and containerd run are in PATH. It only warns, because systemd gives the
// daemons another PATH.
func Programs() health.Result {
	names := []string{"ctr", "runc", "iptables", "iptables-restore", "modprobe", "mount"}
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			return health.CheckPrograms.Warn(name+" is not in PATH", "install noded's dependencies with `apt-get install --fix-broken`")
		}
	}
	return health.CheckPrograms.Pass("found " + strings.Join(names, ", "))
}

// ExecutableVolumes warns if the file system of the pods' volumes is mounted noexec. podsDir need not exist.
func ExecutableVolumes(podsDir string) health.Result {
	var stat unix.Statfs_t
	dir := podsDir
	for unix.Statfs(dir, &stat) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if stat.Flags&unix.ST_NOEXEC != 0 {
		return health.CheckNoexec.Warn("the file system of "+podsDir+` is mounted noexec, so programs in emptyDir volumes fail with "permission denied"`,
			"remove noexec from its line in /etc/fstab and remount it, or put "+filepath.Dir(podsDir)+" on a file system of its own")
	}
	return health.CheckNoexec.Pass("pods can run programs from their volumes")
}
