package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// Distributions finds the services and files of kubeadm, k3s, k0s and RKE2 at their default paths. Its methods return one
// warning for each leftover. They never recommend an uninstall script, because those delete volume data.
type Distributions struct {
	// Root is prepended to every path.
	Root string
}

// OrNoLeftovers returns the leftovers, or a passing result if there are none.
func OrNoLeftovers(found ...health.Report) health.Report {
	if report := slices.Concat(found...); len(report) > 0 {
		return report
	}
	return health.Report{health.CheckLeftovers.Pass("found nothing of another Kubernetes distribution")}
}

func (d Distributions) glob(pattern string) []string {
	paths, _ := filepath.Glob(d.Root + pattern) // The patterns are constants.
	return paths
}

// Units reports systemd services that run or start at boot.
func (d Distributions) Units() (report health.Report) {
	links := d.glob("/etc/systemd/system/*.wants/*.service")
	for _, unit := range []string{"kubelet.service", "k3s.service", "k3s-agent.service", "k0scontroller.service", "k0sworker.service", "rke2-server.service", "rke2-agent.service"} {
		enabled := slices.ContainsFunc(links, func(link string) bool {
			if filepath.Base(link) != unit {
				return false
			}
			_, err := os.Stat(link) // A removed package may leave a dangling link.
			return err == nil
		})
		state := "is enabled"
		if len(d.glob("/run/systemd/units/invocation:"+unit)) > 0 {
			state = "is running"
		} else if target, _ := os.Readlink(d.Root + "/etc/systemd/system/" + unit); !enabled || target == os.DevNull {
			continue
		}
		report = append(report, health.CheckLeftovers.Warn(unit+" "+state+", and competes with Tripod for ports, containers and volumes",
			"drain this host in the old cluster if that still runs, and run `systemctl disable --now "+unit+"`"))
	}
	return report
}

// Pods reports containers and volume mounts, which outlive their kubelet. It cannot tell them from noded's, so it is only
// for a host that has not joined.
func (d Distributions) Pods() (report health.Report) {
	const fix = "disable the old distribution's service and run `systemctl reboot`"
	for _, dir := range []string{"/run/containerd", "/run/k3s/containerd", "/run/k0s/containerd"} {
		if tasks := d.glob(dir + "/io.containerd.runtime.v2.task/k8s.io/*"); len(tasks) > 0 {
			report = append(report, health.CheckLeftovers.Warn(fmt.Sprintf("containers of another cluster are left in %s (%d)", dir, len(tasks)), fix))
		}
	}
	mounts, _ := os.ReadFile(d.Root + "/proc/self/mounts") // Without /proc, other checks fail.
	for _, dir := range []string{"/var/lib/kubelet/pods", "/var/lib/kubelet/plugins", "/var/lib/k0s/kubelet"} {
		if strings.Contains(string(mounts), " "+dir+"/") {
			report = append(report, health.CheckLeftovers.Warn("volumes of another cluster are mounted under "+dir,
				fix+"; deleting that directory before then would delete the volumes' data"))
		}
	}
	return report
}

// dataDirectories are reported if marker matches a file.
var dataDirectories = []struct{ marker, dirs, content string }{
	{"/etc/kubernetes/kubelet.conf", "/etc/kubernetes", "kubeadm's keys and static pod manifests"},
	{"/etc/kubernetes/manifests/etcd.yaml", "/var/lib/etcd", "the kubeadm cluster's database"},
	{"/var/lib/rancher/k3s/*", "/var/lib/rancher/k3s /etc/rancher/k3s", "k3s's database, keys and all local-path volume data (as k3s-uninstall.sh does)"},
	{"/var/lib/rancher/rke2/*", "/var/lib/rancher/rke2 /etc/rancher/rke2", "RKE2's database, snapshots, keys and any volume data stored there"},
	{"/var/lib/k0s/*", "/var/lib/k0s /etc/k0s", "k0s's database, keys and any volume data stored there"},
}

// Files reports data directories, and a kubectl that runs instead of Tripod's.
func (d Distributions) Files() (report health.Report) {
	for _, data := range dataDirectories {
		if dir := strings.Fields(data.dirs)[0]; len(d.glob(data.marker)) > 0 && len(d.glob(dir)) > 0 {
			report = append(report, health.CheckLeftovers.Warn(dir+" holds data of another cluster",
				"keep it until the move is verified, the host has rebooted, and no volume, static pod or setting of Tripod uses a file there; `rm -rf --one-file-system "+data.dirs+"` then permanently deletes "+data.content))
		}
	}
	ours, err := os.Stat(d.Root + "/usr/bin/tripod-kubectl")
	shadows := func(path string) bool {
		other, otherErr := os.Stat(d.Root + path)
		return err == nil && otherErr == nil && !os.SameFile(ours, other)
	}
	if path := "/usr/local/bin/kubectl"; shadows(path) {
		report = append(report, health.CheckLeftovers.Warn(path+" runs instead of Tripod's kubectl, and may use the old cluster's kubeconfig", "run `rm "+path+"; hash -r`, or use tripod-kubectl"))
	}
	if shadows("/usr/bin/kubectl") && len(d.glob("/usr/bin/kubeadm")) > 0 {
		report = append(report, health.CheckLeftovers.Warn("/usr/bin/kubectl belongs to the kubeadm installation, and is not upgraded with Tripod",
			"run `apt-get remove kubectl && dpkg-reconfigure tripod-kubectl`, or use tripod-kubectl"))
	}
	return report
}
