package cephtest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Timeout is how long a test waits for Ceph.
const Timeout = 3 * time.Minute

// Hosts are the host names of a Cluster. Each has an OSD, and the first has the monitor and the manager. The others have a
// metadata server.
var Hosts = []string{"host1", "host2", "host3"}

const monitorAddress = "127.0.0.1:3300"

// Ceph's timeouts for silent daemons are longer than any test, so a failover shows that Ceph was told. The read leases
// are a share of such a timeout, and last about as long as on real hosts.
const configuration = `[global]
fsid = %[1]s
mon host = v2:%[2]s
public addr = 127.0.0.1
keyring = %[3]s/keyring
run dir = %[3]s
crash dir = %[3]s/crash
log file = %[3]s/$name.log
mon cluster log file = %[3]s/cluster.log
mon data = %[3]s/$name
mgr data = %[3]s/$name
mds data = %[3]s/$name
osd data = %[3]s/$name
mon data avail crit = 0
mgr initial modules =
ms bind msgr1 = false
ms client mode = crc secure
bluestore block size = 2147483648
osd pool default pg num = 8
osd pool default pg autoscale mode = off
osd heartbeat grace = 3600
osd pool default read lease ratio = 0.002
mds beacon grace = 3600
`

// Cluster is a Ceph cluster on loopback with three copies of its data. It requires authentication, but also accepts
// unencrypted connections, as Ceph does by default.
type Cluster struct {
	Admin      ceph.Client
	BlockPool  ceph.BlockPool
	FileSystem ceph.FileSystem

	dir           string
	daemonsByHost map[string][]*os.Process
}

// Start starts a cluster, which stops when the test ends. Only one can run at a time. The package must use Main.
func Start(t *testing.T) *Cluster {
	t.Helper()
	prerequisite.Device(t, "/dev/fuse")
	c := &Cluster{dir: t.TempDir(), daemonsByHost: map[string][]*os.Process{}}
	c.mountPrograms(t)
	c.startMonitor(t)
	c.addUser(t, "mgr.host1", "mon", "allow profile mgr", "osd", "allow *", "mds", "allow *")
	c.startDaemon(t, Hosts[0], "mgr", Hosts[0])
	for id, host := range Hosts {
		c.startOSD(t, host, strconv.Itoa(id))
	}
	for _, host := range Hosts[1:] {
		c.addUser(t, "mds."+host, "mon", "allow profile mds", "mgr", "allow profile mds", "osd", "allow rwx", "mds", "allow *")
		c.startDaemon(t, host, "mds", host)
	}
	c.BlockPool, c.FileSystem = ceph.BlockPool{Client: c.Admin, Name: "replicated"}, ceph.FileSystem{Client: c.Admin, Name: "shared"}
	must(t, c.Admin.CreatePools(t.Context(), c.BlockPool.Name, c.FileSystem.Name))
	poll.UntilNoError(t, Timeout, "the manager serves the file system", func() error {
		_, err := Run(t, c.Admin, "ceph", "fs", "subvolumegroup", "ls", c.FileSystem.Name)
		return err
	}, poll.Every(time.Second))
	return c
}

// Run runs one of Ceph's programs as a user, and returns its output.
func Run(t *testing.T, user ceph.Client, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	return hosttool.Tool{Name: program, Input: string(user.Key)}.Run(ctx, append(user.Options(), args...)...)
}

// Run runs one of Ceph's programs as the administrator, and returns its output.
func (c *Cluster) Run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := Run(t, c.Admin, program, args...)
	must(t, err)
	return out
}

// Freeze stops a host's daemons without closing their connections, as a power cut does.
func (c *Cluster) Freeze(t *testing.T, host string) {
	t.Helper()
	for _, daemon := range c.daemonsByHost[host] {
		must(t, daemon.Signal(syscall.SIGSTOP))
	}
}

// mountPrograms adds Ceph's files to /usr. Python writes its compiled modules to the upper directory.
func (c *Cluster) mountPrograms(t *testing.T) {
	files, upper, work := prerequisite.UnpackedPackage(t, "ceph"), "/run/usr/upper", "/run/usr/work"
	must(t, errors.Join(os.MkdirAll(upper, 0o755), os.MkdirAll(work, 0o755)))
	must(t, syscall.Mount("overlay", "/usr", "overlay", 0, fmt.Sprintf("lowerdir=%s/usr:/usr,upperdir=%s,workdir=%s", files, upper, work)))
	t.Cleanup(func() { must(t, syscall.Unmount("/usr", syscall.MNT_DETACH)) })
}

func (c *Cluster) path(name string) string { return filepath.Join(c.dir, name) }

// runLocal runs a program that reads the cluster's files.
func (c *Cluster) runLocal(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := hosttool.Tool{Name: program}.Run(t.Context(), append([]string{"--conf=" + c.path("ceph.conf")}, args...)...)
	must(t, err)
	return strings.TrimSpace(out)
}

func (c *Cluster) startMonitor(t *testing.T) {
	id, keyring := string(uuid.NewUUID()), c.path("keyring")
	must(t, os.WriteFile(c.path("ceph.conf"), fmt.Appendf(nil, configuration, id, monitorAddress, c.dir), 0o600))
	c.runLocal(t, "ceph-authtool", "--create-keyring", keyring, "--gen-key", "--name=mon.", "--cap", "mon", "allow *")
	c.runLocal(t, "ceph-authtool", keyring, "--gen-key", "--name=client.admin",
		"--cap", "mon", "allow *", "--cap", "osd", "allow *", "--cap", "mds", "allow *", "--cap", "mgr", "allow *")
	c.runLocal(t, "monmaptool", "--create", "--fsid", id, "--addv", Hosts[0], "[v2:"+monitorAddress+"]", c.path("monmap"))
	c.runLocal(t, "ceph-mon", "--mkfs", "--id="+Hosts[0], "--monmap="+c.path("monmap"))
	c.startDaemon(t, Hosts[0], "mon", Hosts[0])
	c.Admin = ceph.Client{Monitors: []netip.AddrPort{netip.MustParseAddrPort(monitorAddress)}, User: "admin",
		Key: ceph.Key(c.runLocal(t, "ceph-authtool", keyring, "--print-key", "--name=client.admin"))}
}

// addUser creates a daemon's user and directory, and adds its key to the keyring that all daemons share.
func (c *Cluster) addUser(t *testing.T, name string, caps ...string) {
	must(t, os.Mkdir(c.path(name), 0o700))
	c.Run(t, "ceph", append([]string{"--out-file=" + c.path(name+".key"), "auth", "get-or-create", name}, caps...)...)
	c.runLocal(t, "ceph-authtool", c.path("keyring"), "--import-keyring", c.path(name+".key"))
}

func (c *Cluster) startOSD(t *testing.T, host, id string) {
	disk := string(uuid.NewUUID())
	c.Run(t, "ceph", "osd", "new", disk, id)
	c.addUser(t, "osd."+id, "mon", "allow profile osd", "mgr", "allow profile osd", "osd", "allow *")
	c.runLocal(t, "ceph-osd", "--mkfs", "--id="+id, "--osd-uuid="+disk)
	c.startDaemon(t, host, "osd", id)
}

// startDaemon runs a daemon under a host's name, from which Ceph derives the failure domain.
func (c *Cluster) startDaemon(t *testing.T, host, kind, id string) {
	daemon := exec.CommandContext(t.Context(), "sh", "-c", `hostname "$0" && exec "$@"`, host, "ceph-"+kind, "--foreground", "--conf="+c.path("ceph.conf"), "--id="+id)
	output, err := os.Create(c.path(kind + "." + id + ".stderr"))
	must(t, err)
	defer output.Close()
	daemon.Dir = "/" // Debian 13's osd_class_dir is relative to the root directory.
	daemon.Stderr, daemon.SysProcAttr = output, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUTS}
	must(t, daemon.Start())
	c.daemonsByHost[host] = append(c.daemonsByHost[host], daemon.Process)
	t.Cleanup(func() {
		_ = daemon.Wait() // The end of the test's context has killed it.
		if text, _ := os.ReadFile(output.Name()); t.Failed() {
			t.Logf("%s.%s: %s", kind, id, text[max(0, len(text)-500):])
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
