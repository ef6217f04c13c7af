package csi

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
)

// loadSELinuxPolicy loads a minimal SELinux policy that allows everything and defines a type for container files.
func loadSELinuxPolicy(t *testing.T) {
	t.Helper()
	sids := strings.Fields(`kernel security unlabeled fs file file_labels init any_socket port netif netmsg node igmp_packet icmp_socket tcp_socket
		sysctl_modprobe sysctl sysctl_fs sysctl_kernel sysctl_net sysctl_net_unix sysctl_vm sysctl_dev kmod policy scmp_packet devnull`)
	policy := "class process\nclass file\nclass filesystem\n"
	for _, s := range sids {
		policy += "sid " + s + "\n"
	}
	policy += `class process { transition dyntransition }
class file { read }
class filesystem { associate }
sensitivity s0;
dominance { s0 }
category c0; category c1; category c2; category c3;
level s0:c0.c3;
mlsconstrain file { read } l1 dom l2;
type any_t; type container_file_t;
role r; role r types { any_t container_file_t };
allow any_t any_t:process { transition };
user u roles { r } level s0 range s0 - s0:c0.c3;
`
	for _, s := range sids {
		policy += "sid " + s + " u:r:any_t:s0\n"
	}
	policy += "fs_use_trans tmpfs u:object_r:any_t:s0;\ngenfscon proc / u:object_r:any_t:s0\n"
	for file, text := range map[string]string{"/tmp/policy.conf": policy, "/etc/selinux/config": "SELINUX=permissive\nSELINUXTYPE=test\n",
		"/etc/selinux/test/contexts/lxc_contexts": "process = \"u:r:any_t:s0\"\nfile = \"u:object_r:container_file_t:s0\"\n"} {
		if err := os.MkdirAll(file[:strings.LastIndex(file, "/")], 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command("checkpolicy", "-M", "-U", "allow", "-c", "33", "-o", "/tmp/policy", "/tmp/policy.conf").CombinedOutput(); err != nil {
		t.Fatalf("checkpolicy: %v: %s", err, out)
	}
	b, err := os.ReadFile("/tmp/policy")
	if err == nil {
		err = unix.Mount("selinuxfs", "/sys/fs/selinux", "selinuxfs", 0, "")
	}
	if err == nil {
		err = os.WriteFile("/sys/fs/selinux/load", b, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The label is expected only on a host with SELinux. `make suite NAME=guest-storage` also runs this test on one.
func TestSELinux_MountsWithTheLabelOfThePod(t *testing.T) {
	_, err := os.Stat("/sys/fs/selinux")
	hasSELinux := err == nil && os.Getenv("TRIPOD_GUEST") != ""
	if hasSELinux {
		loadSELinuxPolicy(t)
	}
	yes := true
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) { s.SELinuxMount = &yes }))
	v := newVolume(r.newPodVolume("a", "one"))
	v.PV.Spec.MountOptions = []string{"noatime"}
	v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{SELinuxOptions: &v1.SELinuxOptions{Level: "s0:c1,c2"}}
	v.Pod.Spec.Containers = []v1.Container{{Name: "c", VolumeMounts: []v1.VolumeMount{{Name: "data"}}}}
	options := func() []string {
		t.Helper()
		if v.seLinuxLabel, err = seLinuxLabel(r.csiDriver, v); err != nil {
			t.Fatal(err)
		}
		d, err := r.drivers.Get(driver)
		if err != nil {
			t.Fatal(err)
		}
		c, err := r.volumeCapability(t.Context(), d, v)
		if err != nil {
			t.Fatal(err)
		}
		return c.GetMount().MountFlags
	}
	want := []string{"noatime"}
	if hasSELinux {
		want = append(want, `context="u:object_r:container_file_t:s0:c1,c2"`)
	}
	got := options()
	if !slices.Equal(got, want) {
		t.Fatalf("got mount options %q, want %q", got, want)
	}
	if hasSELinux { // check that the kernel accepts these options
		dir := t.TempDir()
		if out, err := exec.Command("mount", "-t", "tmpfs", "-o", strings.Join(got, ","), "tmpfs", dir).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		defer func() { _ = unix.Unmount(dir, 0) }()
		b := make([]byte, 100)
		n, err := unix.Getxattr(dir, "security.selinux", b)
		if err != nil || strings.TrimRight(string(b[:n]), "\x00") != "u:object_r:container_file_t:s0:c1,c2" {
			t.Errorf("got file label %q, %v, want the pod's label", b[:max(n, 0)], err)
		}
	}
	no, recursive := false, v1.SELinuxChangePolicyRecursive
	for _, c := range []struct {
		what   string
		change func()
	}{
		{"driver without seLinuxMount", func() { r.csiDriver.Spec.SELinuxMount = &no }},
		{"pod with recursive relabeling", func() {
			r.csiDriver.Spec.SELinuxMount, v.Pod.Spec.SecurityContext.SELinuxChangePolicy = &yes, &recursive
		}},
		{"a pod without a label", func() { v.Pod.Spec.SecurityContext = nil }},
	} {
		c.change()
		if got := options(); !slices.Equal(got, []string{"noatime"}) {
			t.Errorf("%s: got mount options %q, want only noatime", c.what, got)
		}
	}
}
