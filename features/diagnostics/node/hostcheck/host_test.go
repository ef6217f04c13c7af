package hostcheck

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

type files map[string]string

// hostCase is a host's files, with the expected status and a part of the expected text.
type hostCase struct {
	files  files
	status health.Status
	text   string
}

func runHostCases(t *testing.T, check func(Host) health.Result, cases map[string]hostCase) {
	for name, c := range cases {
		host := Host{Root: t.TempDir()}
		for path, text := range c.files {
			path = filepath.Join(host.Root, path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if got := check(host); got.Status != c.status || !strings.Contains(got.String(), c.text) || (got.Fix == "") != (c.status == health.StatusOK) {
			t.Errorf("%s: got %s (%v), want %s with %q", name, got.Status, got, c.status, c.text)
		}
	}
}

func TestAppArmor_ConfinedRuncNeedsTheSignalRule(t *testing.T) {
	const profiles = "/sys/kernel/security/apparmor/profiles"
	const withoutRule, withRule = "signal (receive) peer=unconfined,", "signal (receive) peer=runc,"
	runHostCases(t, func(h Host) health.Result { return h.AppArmor("/containerd", "runc") }, map[string]hostCase{
		"AppArmor 3":         {files{profiles: "lsb_release (enforce)\n", "/containerd": withoutRule, "/usr/sbin/runc": ""}, health.StatusOK, ""},
		"current containerd": {files{profiles: "runc (unconfined)\n", "/containerd": withRule, "/usr/sbin/runc": ""}, health.StatusOK, ""},
		"old containerd":     {files{profiles: "crun (unconfined)\nrunc (unconfined)\n", "/containerd": withoutRule, "/usr/sbin/runc": ""}, health.StatusFailed, "Terminating"},
		"runc elsewhere":     {files{profiles: "runc (unconfined)\n", "/containerd": withoutRule}, health.StatusWarning, "Terminating"},
	})
}

func TestAppArmor_ConfinedCrunNeedsItsOwnRule(t *testing.T) {
	const profiles = "/sys/kernel/security/apparmor/profiles"
	runHostCases(t, func(h Host) health.Result { return h.AppArmor("/containerd", "crun") }, map[string]hostCase{
		"only runc is confined": {files{profiles: "runc (unconfined)\n", "/containerd": "peer=unconfined", "/usr/bin/crun": ""}, health.StatusOK, ""},
		"rule for crun":         {files{profiles: "crun (unconfined)\n", "/containerd": "peer=crun", "/usr/bin/crun": ""}, health.StatusOK, ""},
		"rule for runc":         {files{profiles: "crun (unconfined)\n", "/containerd": "peer=runc", "/usr/bin/crun": ""}, health.StatusFailed, "signals from crun"},
	})
}

func TestKernel_FailsOnlyForRequiredModules(t *testing.T) {
	const release, index = "/proc/sys/kernel/osrelease", "/lib/modules/6.12/modules.dep"
	var all, options string
	for _, f := range kernelFeatures {
		all, options = all+"kernel/"+f.module+".ko.xz:\n", options+"CONFIG_"+f.option+"=y\n"
	}
	without := func(module string) string { return strings.ReplaceAll(all, module, "other") }
	runHostCases(t, func(h Host) health.Result { return h.Kernel()[0] }, map[string]hostCase{
		"loadable":       {files{release: "6.12\n", index: all}, health.StatusOK, "6.12"},
		"built in":       {files{release: "6.12\n", "/boot/config-6.12": options}, health.StatusOK, ""},
		"loaded":         {files{release: "6.12\n", index: without("veth"), "/sys/module/veth/refcnt": ""}, health.StatusOK, ""},
		"required":       {files{release: "6.12\n", index: without("veth")}, health.StatusFailed, "veth"},
		"optional":       {files{release: "6.12\n", index: without("vxlan")}, health.StatusWarning, "vxlan"},
		"disabled":       {files{release: "6.12\n", index: all, "/etc/modprobe.d/site.conf": "install bridge /bin/false\r\n"}, health.StatusFailed, "from /etc/modprobe.d/site.conf"},
		"Ubuntu 20.04":   {files{release: "5.4.0-216-generic\n"}, health.StatusWarning, "linux-generic-hwe"},
		"no module list": {files{release: "6.12\n"}, health.StatusWarning, "cannot check"},
	})
}

func TestCgroups_NeedsCPUAndMemory(t *testing.T) {
	const v2 = "/sys/fs/cgroup/cgroup.controllers"
	runHostCases(t, Host.Cgroups, map[string]hostCase{
		"v2":                {files{v2: "cpuset cpu io memory pids\n"}, health.StatusOK, "v2"},
		"v2 without memory": {files{v2: "cpuset cpu io pids\n"}, health.StatusFailed, "memory"},
		"v1 without pids":   {files{"/proc/self/mounts": "cgroup /a cgroup rw,cpu,cpuacct 0 0\ncgroup /b cgroup rw,memory 0 0\n"}, health.StatusWarning, "v1 lacks the pids"},
	})
}

func TestResolver_StubNeedsItsService(t *testing.T) {
	const stub = "nameserver 127.0.0.53\n"
	runHostCases(t, Host.Resolver, map[string]hostCase{
		"no file": {nil, health.StatusOK, ""},
		"running": {files{"/etc/resolv.conf": stub, "/run/systemd/resolve/resolv.conf": ""}, health.StatusOK, "systemd-resolved"},
		"stopped": {files{"/etc/resolv.conf": stub}, health.StatusWarning, "not running"},
	})
}

func TestMultipath_WarnsUnlessRestricted(t *testing.T) {
	runHostCases(t, Host.Multipath, map[string]hostCase{
		"not running":      {nil, health.StatusOK, ""},
		"Ubuntu's default": {files{"/run/multipathd.pid": "1", "/etc/multipath.conf": "defaults {\n user_friendly_names yes\n}\n"}, health.StatusWarning, "blacklist"},
		"restricted":       {files{"/run/multipathd.pid": "1", "/etc/multipath/conf.d/a.conf": "blacklist {\n devnode sd\n}\n"}, health.StatusOK, ""},
	})
}
