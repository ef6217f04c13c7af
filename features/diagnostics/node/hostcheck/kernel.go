package hostcheck

import (
	"compress/gzip"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// kernelFeatures lists modules with their build options. A feature is optional if some configuration works without it.
var kernelFeatures = []struct {
	module, option, purpose string
	optional                bool
}{
	{"bridge", "BRIDGE", "the pod network", false},
	{"veth", "VETH", "the pod network", false},
	{"nf_tables", "NF_TABLES", "Services and network policies", false},
	{"nf_conntrack", "NF_CONNTRACK", "Services and network policies", false},
	{"nf_nat", "NF_NAT", "Services", false},
	{"overlay", "OVERLAY_FS", "containerd's default snapshotter", true},
	{"br_netfilter", "BRIDGE_NETFILTER", "Services and network policies between pods of one node", true},
	{"nft_meta_bridge", "NF_TABLES_BRIDGE", "the built-in pod network of a new or hardened cluster", true},
	{"vxlan", "VXLAN", "pod traffic between subnets", true},
	{"loop", "BLK_DEV_LOOP", "local PersistentVolumes", true},
}

// Kernel checks the version, and that each module that a node needs is loaded, built in or loadable. It loads none.
func (h Host) Kernel() (report health.Report) {
	release := strings.TrimSpace(h.read("/proc/sys/kernel/osrelease"))
	modules := "/lib/modules/" + release
	builtIn, loadable, options := h.read(modules+"/modules.builtin"), h.read(modules+"/modules.dep"), h.kernelOptions(release)
	var major, minor int
	// Local volumes need LOOP_CONFIGURE (5.8), and subPath needs openat2 (5.6).
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err == nil && (major < 5 || major == 5 && minor < 8) {
		report = append(report, health.CheckKernel.Warn("Linux "+release+" is older than 5.8, so local PersistentVolumes and subPath mounts may fail",
			"install a newer kernel, such as linux-generic-hwe-20.04 on Ubuntu 20.04, and reboot"))
	}
	var unknown []string
	for _, f := range kernelFeatures {
		file := "/" + f.module + ".ko"
		if h.exists("/sys/module/"+f.module) || strings.Contains(builtIn, file) || strings.Contains(options, "CONFIG_"+f.option+"=y") {
			continue
		}
		result := health.CheckKernel.Fail
		if f.optional {
			result = health.CheckKernel.Warn
		}
		subject := fmt.Sprintf("the kernel module %s, which is needed for %s,", f.module, f.purpose)
		switch blocker := h.fileThatDisables(f.module); {
		case blocker != "":
			report = append(report, result(subject+" is disabled", "remove its install line from "+blocker))
		case loadable == "":
			unknown = append(unknown, f.module)
		case !strings.Contains(loadable, file):
			report = append(report, result(subject+" is missing", "install the distribution's standard kernel with its modules, and reboot"))
		}
	}
	if len(unknown) > 0 {
		report = append(report, health.CheckKernel.Warn(fmt.Sprintf("cannot check for %s, because %s lists no modules", strings.Join(unknown, ", "), modules),
			"reboot if the kernel was upgraded, or install the modules of the running kernel"))
	}
	if len(report) == 0 {
		report = append(report, health.CheckKernel.Pass("Linux "+release+" has the required modules"))
	}
	return report
}

// kernelOptions returns the kernel's build configuration, or "" if the host does not have it.
func (h Host) kernelOptions(release string) string {
	if reader, err := gzip.NewReader(strings.NewReader(h.read("/proc/config.gz"))); err == nil {
		if text, err := io.ReadAll(reader); err == nil {
			return string(text)
		}
	}
	return h.read("/boot/config-" + release)
}

// fileThatDisables returns the modprobe.d(5) file that keeps a module from loading, as hardening guides do, or "".
func (h Host) fileThatDisables(module string) string {
	line := regexp.MustCompile(`(?m)^\s*install\s+` + module + `\s+\S*(true|false)\s*$`)
	files := h.glob("/etc/modprobe.d/*.conf")
	if i := slices.IndexFunc(files, func(file string) bool { return line.MatchString(h.read(file)) }); i >= 0 {
		return files[i]
	}
	return ""
}

func (h Host) glob(pattern string) []string {
	files, _ := filepath.Glob(filepath.Join(h.Root, pattern)) // The patterns are constants.
	for i := range files {
		files[i] = strings.TrimPrefix(files[i], h.Root)
	}
	return files
}

// Cgroups checks the cgroup controllers, on cgroup v1 or v2.
func (h Host) Cgroups() health.Result {
	const controllersFile = "/sys/fs/cgroup/cgroup.controllers"
	version, controllers := "cgroup v2", strings.Fields(h.read(controllersFile))
	if !h.exists(controllersFile) {
		version = "cgroup v1"
		for line := range strings.Lines(h.read("/proc/self/mounts")) {
			if fields := strings.Fields(line); len(fields) > 3 && fields[2] == "cgroup" {
				controllers = append(controllers, strings.Split(fields[3], ",")...)
			}
		}
	}
	for _, name := range []string{"cpu", "memory", "pids", "cpuset"} {
		if slices.Contains(controllers, name) {
			continue
		}
		result := health.CheckCgroups.Warn
		if name == "cpu" || name == "memory" {
			result = health.CheckCgroups.Fail
		}
		return result(version+" lacks the "+name+" controller", "remove cgroup_disable from the kernel command line, or boot the distribution's standard kernel")
	}
	return health.CheckCgroups.Pass(version + " with the cpu, memory, pids and cpuset controllers")
}
