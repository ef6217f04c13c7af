package nfs

import (
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// server is the kernel's NFS server, on addresses that a test can take from it. There is one
// in the guest alone: test/guest/storage runs these tests for sure, elsewhere they are nil.
type server struct {
	t   *testing.T
	dir string // with a directory for each export
}

func serve(t *testing.T, exports map[string]string) *server {
	t.Helper()
	if os.Getenv("TRIPOD_GUEST") == "" {
		return nil
	}
	s := &server{t: t, dir: t.TempDir()}
	s.ok(unix.Mount("tmpfs", s.dir, "tmpfs", 0, "")) // the guest's root cannot be exported
	t.Cleanup(func() { _ = unix.Unmount(s.dir, unix.MNT_DETACH) })
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(exports)) {
		options := exports[name]
		s.ok(os.Mkdir(s.path(name), 0o755))
		if strings.Contains(name, "/") { // a file system in an export is shown in it
			s.ok(unix.Mount("tmpfs", s.path(name), "tmpfs", 0, ""))
		}
		s.ok(os.WriteFile(s.path(name)+"/f", []byte(name), 0o644))
		lines.WriteString(s.path(name) + " *(no_subtree_check," + options + ")\n")
	}
	s.ok(os.MkdirAll("/var/lib/nfs/v4recovery", 0o755))
	s.ok(os.WriteFile("/etc/exports", []byte(lines.String()), 0o644))
	for _, f := range []string{"etab", "rmtab"} {
		s.ok(os.WriteFile("/var/lib/nfs/"+f, nil, 0o644))
	}
	if err := unix.Mount("nfsd", "/proc/fs/nfsd", "nfsd", 0, ""); !errors.Is(err, unix.EBUSY) {
		s.ok(err)
		s.run("rpc.mountd", "--no-nfs-version", "3") // which would need a portmapper
	}
	s.address()
	s.run("exportfs", "-ra")
	s.run("rpc.nfsd", "--no-nfs-version", "3", "--grace-time", "10", "4")
	return s
}

func (s *server) path(export string) string { return filepath.Join(s.dir, export) }

func (s *server) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) run(program string, args ...string) {
	s.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}

// silence has the server's address lead into the void until the function that it returns
// is called, as when its host has lost its power.
func (s *server) silence() (back func()) {
	lo, err := netlink.LinkByName("lo")
	s.ok(err)
	s.ok(netlink.AddrDel(lo, addressOfServer))
	return func() { s.ok(netlink.AddrAdd(lo, addressOfServer)) }
}

// addressOfServer is on the loopback device, and its network, without it, where nobody listens.
var addressOfServer = &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(32, 32)}}

func (s *server) address() {
	void := &netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Name: "void"}}
	s.ok(netlink.LinkAdd(void))
	s.t.Cleanup(func() { _ = netlink.LinkDel(void) })
	s.ok(netlink.LinkSetUp(void))
	s.ok(netlink.AddrAdd(void, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 2), Mask: net.CIDRMask(24, 32)}}))
	lo, err := netlink.LinkByName("lo")
	s.ok(err)
	s.ok(netlink.AddrAdd(lo, addressOfServer))
	s.t.Cleanup(func() { _ = netlink.AddrDel(lo, addressOfServer) })
}

func (s *server) source(export string) *v1.NFSVolumeSource {
	return &v1.NFSVolumeSource{Server: "192.0.2.1", Path: s.path(export)}
}

func TestKernelPodsShareAnExport(t *testing.T) {
	s := serve(t, map[string]string{"data": "rw,fsid=1,no_root_squash", "squashed": "rw,fsid=2,root_squash"})
	if s == nil {
		return
	}
	s.ok(os.Chmod(s.path("squashed"), 0o700)) // for its owner, whom no root of a client is
	s.ok(os.Chown(s.path("squashed"), 1000, 1000))
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.wait.mount = 10 * time.Minute // an emulated processor on a busy machine
	group := int64(4242)
	for i, uid := range []types.UID{"a", "b", "b"} { // b's container starts twice
		v := volume(k.root, uid, s.source("data"))
		v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
		v.ReadOnly = uid == "b"
		began := time.Now()
		place, err := k.Mount(t.Context(), v)
		s.ok(err)
		t.Logf("mounted for %s after %s", uid, time.Since(began).Round(time.Millisecond))
		b, err := os.ReadFile(place.Path + "/f")
		if err != nil || string(b) != "data" {
			t.Errorf("mount %d: %q, %v", i, b, err)
		}
		if err := os.WriteFile(place.Path+"/"+string(uid), nil, 0o644); errors.Is(err, unix.EROFS) != v.ReadOnly {
			t.Errorf("pod %s writes: %v", uid, err)
		}
		w := volume(k.root, uid, s.source("squashed"))
		w.Dir += "-squashed"
		_, err = k.Mount(t.Context(), w)
		s.ok(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(s.path("data"), &st); err != nil || st.Gid != 0 {
		t.Errorf("the files were given to the pod's group: %d, %v", st.Gid, err)
	}
	if all, err := k.mounted(""); len(all) != 4 || err != nil {
		t.Errorf("%d mounts for two volumes of two pods: %v", len(all), err)
	}
	s.ok(k.Release(t.Context(), "a"))
	if got := k.Pods(); len(got) != 1 || got[0] != "b" {
		t.Errorf("after a's end, pods with volumes: %q", got)
	}
	s.ok(k.Release(t.Context(), "b"))
	if len(k.Pods()) != 0 {
		t.Error("a volume is left")
	}
	if _, err := os.Stat(s.path("data") + "/a"); err != nil {
		t.Error(err)
	}
}

// toUnmount is long enough for umount to begin on an emulated processor of a busy machine.
const toUnmount = 15 * time.Second

// writes names the file that a process of a pod writes to, and does not close.
const writes = "TRIPOD_TEST_WRITES"

func write(path string) {
	f, err := os.Create(path)
	if err == nil {
		_, err = f.WriteString("written when the server is back")
	}
	if err != nil {
		os.Exit(1)
	}
	_, _ = os.Stdout.WriteString("x")
	time.Sleep(time.Hour)
}

// A server that has gone holds neither a new pod's preparation nor an old one's end for longer than their limits,
// and what was not written yet is written when it is back.
func TestKernelServerThatDoesNotAnswer(t *testing.T) {
	s := serve(t, map[string]string{"data": "rw,fsid=1,no_root_squash"})
	if s == nil {
		return
	}
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.wait.mount, k.wait.unmount = 10*time.Minute, toUnmount
	told := ""
	v := volume(k.root, "old", s.source("data"))
	v.Warn = func(reason, message string) { told = reason + ": " + message }
	place, err := k.Mount(t.Context(), v)
	s.ok(err)
	t.Log("mounted")
	writer := exec.Command("/proc/self/exe")
	writer.Env = append(os.Environ(), writes+"="+place.Path+"/late")
	out, err := writer.StdoutPipe()
	s.ok(err)
	s.ok(writer.Start())
	_, err = out.Read(make([]byte, 1)) // what it wrote is in this host's memory
	s.ok(err)
	back := s.silence()
	t.Log("the server is silent")
	k.wait.mount = 2 * time.Second
	began := time.Now()
	if _, err := k.Mount(t.Context(), volume(k.root, "new", s.source("data"))); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
		t.Errorf("a mount from a server that has gone: %v", err)
	}
	t.Log("a new pod gave up")
	if _, err := k.Mount(t.Context(), v); err != nil {
		t.Errorf("what is mounted needs no server: %v", err)
	}
	s.ok(writer.Process.Kill())
	s.ok(k.Release(t.Context(), "old"))
	if there, err := mounts.Is(v.Dir); there || err != nil {
		t.Errorf("still mounted: %v, %v", there, err)
	}
	t.Logf("told %q after %s", told, time.Since(began))
	if err := mounts.Remove(filepath.Join(k.root, "old")); err != nil {
		t.Error(err)
	}
	t.Log("nothing is left")
	back()
	poll.Until(t, 3*time.Minute, "the pod's last write reaches the server", func() bool {
		b, _ := os.ReadFile(s.path("data") + "/late")
		return strings.HasPrefix(string(b), "written")
	}, poll.Every(100*time.Millisecond))
}

// The client mounts what is mounted in an export by itself, when somebody goes there. The way to it leads through the
// server.
func TestKernelAnExportInAnExport(t *testing.T) {
	s := serve(t, map[string]string{"data": "rw,fsid=1,no_root_squash", "data/inner": "rw,fsid=2,no_root_squash,nohide"})
	if s == nil {
		return
	}
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.wait.mount, k.wait.unmount = 10*time.Minute, 10*time.Minute
	for _, uid := range []types.UID{"a", "b"} {
		v := volume(k.root, uid, nil)
		v.Source, v.PV = nil, &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{PersistentVolumeSource: v1.PersistentVolumeSource{NFS: s.source("data")},
			MountOptions: []string{"noac"}}} // the client knows by heart for a minute only, and here for no time
		place, err := k.Mount(t.Context(), v)
		s.ok(err)
		if b, err := os.ReadFile(place.Path + "/inner/f"); string(b) != "data/inner" {
			t.Fatalf("%q, %v", b, err)
		}
	}
	s.ok(k.Release(t.Context(), "a"))
	defer s.silence()()
	k.wait.unmount = toUnmount
	released := make(chan error, 1)
	go func() { released <- k.Release(t.Context(), "b") }()
	select {
	case err := <-released:
		s.ok(err)
	case <-time.After(10 * toUnmount):
		t.Error("a pod's end waits for the server")
	}
	if len(k.Pods()) != 0 {
		t.Errorf("left: %q", k.Pods())
	}
}
