package fencingguest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// serverIP is on the guest's loopback interface. The guest has no other network.
const serverIP = "192.0.2.1"

func addServerAddress(t *testing.T) {
	lo, err := netlink.LinkByName("lo")
	must(t, err)
	must(t, netlink.AddrReplace(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(serverIP))}))
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o600))
}

// startNFSServer returns the directory that the kernel's NFS server exports.
func startNFSServer(t *testing.T) string {
	const export = "/tmp/export"
	addServerAddress(t)
	must(t, os.MkdirAll(export, 0o755))
	must(t, os.MkdirAll("/var/lib/nfs/v4recovery", 0o755))
	must(t, unix.Mount("tmpfs", export, "tmpfs", 0, ""))
	must(t, unix.Mount("nfsd", "/proc/fs/nfsd", "nfsd", 0, ""))
	writeFile(t, "/etc/exports", export+" *(rw,fsid=0,no_root_squash,no_subtree_check)\n")
	writeFile(t, "/var/lib/nfs/etab", "")
	writeFile(t, "/var/lib/nfs/rmtab", "")
	run(t, "rpc.mountd", "--no-nfs-version", "3")
	run(t, "exportfs", "-ra")
	run(t, "rpc.nfsd", "--no-nfs-version", "3", "--grace-time", "10", "4")
	return export
}

// startISCSITarget starts iscsid and a kernel target with one empty LUN. It returns the IQN and the LUN's file.
func startISCSITarget(t *testing.T, name string) (iqn, image string) {
	const root, size = "/sys/kernel/config/target", 16 << 20
	iqn, image = "iqn.2026-01.example:"+name, "/tmp/"+name+".img"
	addServerAddress(t)
	if err := unix.Mount("configfs", "/sys/kernel/config", "configfs", 0, ""); !errors.Is(err, unix.EBUSY) {
		must(t, err)
	}
	writeFile(t, image, "")
	must(t, os.Truncate(image, size))
	store, group := root+"/core/fileio_0/"+name, root+"/iscsi/"+iqn+"/tpgt_1"
	writeFile(t, store+"/control", fmt.Sprintf("fd_dev_name=%s,fd_dev_size=%d,fd_buffered_io=1", image, size))
	writeFile(t, store+"/enable", "1")
	must(t, os.MkdirAll(group+"/lun/lun_0", 0o755))
	must(t, os.Symlink(store, group+"/lun/lun_0/disk"))
	for attribute, value := range map[string]string{"authentication": "0", "generate_node_acls": "1", "demo_mode_write_protect": "0"} {
		writeFile(t, group+"/attrib/"+attribute, value)
	}
	must(t, os.Mkdir(group+"/np/"+serverIP+":3260", 0o755))
	writeFile(t, group+"/enable", "1")

	must(t, os.MkdirAll("/run/lock/iscsi", 0o755))
	writeFile(t, "/etc/passwd", "root:x:0:0:root:/:/bin/sh\n") // iscsid looks up its client's user name.
	writeFile(t, "/etc/iscsi/initiatorname.iscsi", "InitiatorName=iqn.2026-01.example:node\n")
	daemon := exec.Command("iscsid", "-f")
	must(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Process.Kill(); _ = daemon.Wait() })
	return iqn, image
}
