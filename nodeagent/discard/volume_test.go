package discard

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func parseMounts(t *testing.T, table string) []*mountinfo.Info {
	mounts, err := mountinfo.GetMountsFromReader(strings.NewReader(table), nil)
	must(t, err)
	return mounts
}

// addProcess adds a process with a network namespace and open files to the fake procfs.
func addProcess(t *testing.T, h *Host, pid, network string, files ...string) {
	dir := filepath.Join(h.procfs, pid)
	must(t, os.MkdirAll(dir+"/ns", 0o755))
	must(t, os.MkdirAll(dir+"/fd", 0o755))
	must(t, os.Symlink(network, dir+"/ns/net"))
	for fd, file := range files {
		must(t, os.Symlink(file, fmt.Sprintf("%s/fd/%d", dir, fd)))
	}
}

// fakeHost has the given mount table, and a sysfs with one disk of each kind.
func fakeHost(t *testing.T, table string) *Host {
	const session = "devices/platform/host2/session1/"
	const sasDisk = "devices/pci0000:00/host4/port-4:0/end_device-4:0/target4:0:0/4:0:0:1/block/sde"
	const connection = session + "connection1:0/iscsi_connection/connection1:0/"
	h := &Host{mounts: parseMounts(t, table), sysfs: t.TempDir(), procfs: t.TempDir(), devfs: t.TempDir(), own: []string{"8:48"}}
	addProcess(t, h, "thread-self", "host")
	create := func(name string) string {
		path := filepath.Join(h.sysfs, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		return path
	}
	for name, content := range map[string]string{
		connection + "persistent_address": "192.0.2.1", connection + "persistent_port": "3260",
		connection + "address": "192.0.2.2", connection + "port": "3261",
		"devices/virtual/nvme-subsystem/nvme-subsys0/nvme0/transport":         "pcie",
		"devices/virtual/nvme-subsystem/nvme-subsys1/nvme1/transport":         "tcp",
		"devices/virtual/nvme-subsystem/nvme-subsys1/nvme1/address":           "traddr=192.0.2.3,trsvcid=8420,src_addr=192.0.2.7",
		"devices/virtual/nvme-subsystem/nvme-subsys1/nvme1/delete_controller": "",
		"devices/virtual/nvme-subsystem/nvme-subsys2/nvme2/transport":         "tcp",
		"devices/virtual/nvme-subsystem/nvme-subsys2/nvme3/transport":         "rdma",
		"devices/virtual/block/dm-2/dm/uuid":                                  "mpath-lost",
		"devices/virtual/block/loop1/loop/backing_file":                       "/mnt/nas/image",
		"devices/virtual/block/nbd0/pid":                                      "7",
		"class/infiniband/mlx5_0/uevent":                                      "",
		"class/bdi/0:79/uevent":                                               "",
		"class/bdi/0:77/uevent":                                               "",
	} {
		must(t, os.WriteFile(create(name), []byte(content+"\n"), 0o644))
	}
	for link, target := range map[string]string{
		"dev/block/8:0":   "devices/pci0000:00/ata1/host0/target0:0:0/0:0:0:0/block/sda",
		"dev/block/8:16":  session + "target2:0:0/2:0:0:0/block/sdb",
		"dev/block/8:32":  "devices/pci0000:00/host3/rport-3:0-0/target3:0:0/3:0:0:0/block/sdc",
		"dev/block/8:48":  session + "target2:0:0/2:0:0:1/block/sdd",
		"dev/block/7:0":   "devices/virtual/block/loop0",
		"dev/block/43:0":  "devices/virtual/block/nbd0",
		"dev/block/259:0": "devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1",
		"dev/block/259:1": "devices/virtual/nvme-subsystem/nvme-subsys1/nvme1n1",
		"dev/block/254:0": "devices/virtual/block/dm-0",
		"dev/block/254:1": "devices/virtual/block/dm-1",
		"dev/block/254:2": "devices/virtual/block/dm-2",
		"dev/block/7:1":   "devices/virtual/block/loop1",
		"dev/block/8:64":  sasDisk,
		"dev/block/8:80":  "devices/pci0000:00/0000:3b:00.0/host5/target5:0:0/5:0:0:0/block/sdf",
		"dev/block/147:0": "devices/virtual/block/drbd0",
		"dev/block/250:0": "devices/virtual/block/scinia",
		"dev/block/251:0": "devices/rbd/0/block/rbd0",
		"dev/block/259:2": "devices/virtual/nvme-subsystem/nvme-subsys1/nvme1n2",
		"dev/block/259:3": "devices/virtual/nvme-subsystem/nvme-subsys2/nvme2n1",
		"dev/block/259:4": "devices/virtual/nvme-subsystem/nvme-subsys3/nvme4n1",

		"devices/virtual/block/dm-1/slaves/sdb": session + "target2:0:0/2:0:0:0/block/sdb",
		"devices/virtual/block/dm-1/slaves/sde": sasDisk,
		"devices/virtual/block/dm-0/slaves/sdb": session + "target2:0:0/2:0:0:0/block/sdb",
	} {
		must(t, os.Symlink(filepath.Dir(create(target+"/size")), create(link)))
	}
	return h
}

func TestVolumesOf_KindsOfStorage(t *testing.T) {
	h := fakeHost(t, "")
	const portals = "[192.0.2.1:3260 192.0.2.2:3261]"
	for _, c := range []struct{ name, device, mount, want string }{
		{"tmpfs", "0:50", "tmpfs tmpfs rw", ""},
		{"local disk", "8:0", "ext4 /dev/sda rw", ""},
		{"local NVMe disk", "259:0", "ext4 /dev/nvme0n1 rw", ""},
		{"local image file", "7:0", "ext4 /dev/loop0 rw", ""},
		{"the host's own iSCSI disk", "8:48", "ext4 /dev/sdd rw", ""},
		{"read-only NFS", "0:50", "nfs4 nas:/a ro,addr=192.0.2.9", ""},
		{"NFSv4", "0:50", "nfs4 nas:/a rw,proto=tcp6,addr=2001:db8::9", "[[2001:db8::9]:2049]"},
		{"NFSv3", "0:50", "nfs nas:/a rw,addr=192.0.2.9", "[192.0.2.9:0]"},
		{"NFS through a local proxy", "0:50", "nfs4 nas:/a rw,port=20049,addr=127.0.0.1", "[127.0.0.1:20049] unknown"},
		{"NFS over RDMA", "0:50", "nfs4 nas:/a rw,proto=rdma,port=20049,addr=192.0.2.9", "[192.0.2.9:20049] unfilterable"},
		{"FUSE", "0:50", "fuse.sshfs nas: rw", "[] unknown"},
		{"redirected iSCSI session", "8:16", "xfs /dev/sdb rw", portals},
		{"device mapper on iSCSI", "254:0", "ext4 /dev/dm-0 rw", portals},
		{"Fibre Channel", "8:32", "ext4 /dev/sdc rw", "[] unfilterable"},
		{"NBD", "43:0", "ext4 /dev/nbd0 rw", "[] unknown"},
		{"NVMe over TCP", "259:1", "ext4 /dev/nvme1n1 rw", "[192.0.2.3:8420] unknown"},
	} {
		h.mounts = parseMounts(t, fmt.Sprintf("2 1 %s / /pods/a/volumes/data rw - %s\n", c.device, c.mount))
		got := ""
		for _, v := range append(h.VolumesOf("a", nil), h.VolumesOf("another", nil)...) {
			got += fmt.Sprint(v.Servers)
			if v.UnknownServers {
				got += " unknown"
			}
			if v.Unfilterable {
				got += " unfilterable"
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLingers_AfterThePodsUnmount(t *testing.T) {
	const staged = "2 1 0:77 / /var/lib/kubelet/plugins/kubernetes.io/csi/d/1/globalmount rw - nfs4 nas:/a rw\n"
	for _, c := range []struct {
		name, device, table string
		want                bool
	}{
		{"gone", "0:78", "", false},
		{"unmount waits for the server", "0:77", "", true},
		{"only staged", "0:77", staged, true},
		{"used by another pod", "0:77", staged + "3 1 0:77 / /pods/b/volumes/data rw - nfs4 nas:/a rw\n", false},
		{"device number reused", "0:79", strings.Replace(staged, "0:77", "0:79", 1), false},
	} {
		h := fakeHost(t, c.table)
		if got := h.Lingers(Volume{Device: c.device, Type: "nfs4", Instance: h.instance("0:77")}); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
