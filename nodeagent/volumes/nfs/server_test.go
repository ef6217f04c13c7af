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

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// server is the kernel's NFS server on an address that a test can remove. It exists only in the QEMU guest, where
// test/harness/guest/storage runs these tests. Elsewhere serve returns nil.
type server struct {
	t   *testing.T
	dir string // holds one directory per export
}

func startNFSServer(t *testing.T, exports map[string]string) *server {
	t.Helper()
	if os.Getenv("TRIPOD_GUEST") == "" {
		return nil
	}
	s := &server{t: t, dir: t.TempDir()}
	s.requireNoError(unix.Mount("tmpfs", s.dir, "tmpfs", 0, "")) // the guest's root cannot be exported
	t.Cleanup(func() { _ = unix.Unmount(s.dir, unix.MNT_DETACH) })
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(exports)) {
		options := exports[name]
		s.requireNoError(os.Mkdir(s.exportPath(name), 0o755))
		if strings.Contains(name, "/") { // a nested export is a separate file system
			s.requireNoError(unix.Mount("tmpfs", s.exportPath(name), "tmpfs", 0, ""))
		}
		s.requireNoError(os.WriteFile(s.exportPath(name)+"/f", []byte(name), 0o644))
		lines.WriteString(s.exportPath(name) + " *(no_subtree_check," + options + ")\n")
	}
	s.requireNoError(os.MkdirAll("/var/lib/nfs/v4recovery", 0o755))
	s.requireNoError(os.WriteFile("/etc/exports", []byte(lines.String()), 0o644))
	for _, f := range []string{"etab", "rmtab"} {
		s.requireNoError(os.WriteFile("/var/lib/nfs/"+f, nil, 0o644))
	}
	if err := unix.Mount("nfsd", "/proc/fs/nfsd", "nfsd", 0, ""); !errors.Is(err, unix.EBUSY) {
		s.requireNoError(err)
		s.runCommand("rpc.mountd", "--no-nfs-version", "3") // NFSv3 would need a portmapper
	}
	s.addAddress()
	s.runCommand("exportfs", "-ra")
	s.runCommand("rpc.nfsd", "--no-nfs-version", "3", "--grace-time", "10", "4")
	return s
}

func (s *server) exportPath(export string) string { return filepath.Join(s.dir, export) }

func (s *server) requireNoError(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) runCommand(program string, args ...string) {
	s.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}

// disconnect drops all traffic to the server, as if it had lost power, until reconnect is called.
func (s *server) disconnect() (reconnect func()) {
	lo, err := netlink.LinkByName("lo")
	s.requireNoError(err)
	s.requireNoError(netlink.AddrDel(lo, serverAddress))
	return func() { s.requireNoError(netlink.AddrAdd(lo, serverAddress)) }
}

// serverAddress is on the loopback device. Its subnet is routed to a dummy device, so packets are dropped while the
// address is removed.
var serverAddress = &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(32, 32)}}

func (s *server) addAddress() {
	dummy := &netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Name: "void"}}
	s.requireNoError(netlink.LinkAdd(dummy))
	s.t.Cleanup(func() { _ = netlink.LinkDel(dummy) })
	s.requireNoError(netlink.LinkSetUp(dummy))
	s.requireNoError(netlink.AddrAdd(dummy, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 2), Mask: net.CIDRMask(24, 32)}}))
	lo, err := netlink.LinkByName("lo")
	s.requireNoError(err)
	s.requireNoError(netlink.AddrAdd(lo, serverAddress))
	s.t.Cleanup(func() { _ = netlink.AddrDel(lo, serverAddress) })
}

func (s *server) volumeSource(export string) *v1.NFSVolumeSource {
	return &v1.NFSVolumeSource{Server: "192.0.2.1", Path: s.exportPath(export)}
}

func TestKernelPods_ShareExport(t *testing.T) {
	s := startNFSServer(t, map[string]string{"data": "rw,fsid=1,no_root_squash", "squashed": "rw,fsid=2,root_squash"})
	if s == nil {
		return
	}
	s.requireNoError(os.Chmod(s.exportPath("squashed"), 0o700)) // inaccessible to a client's squashed root
	s.requireNoError(os.Chown(s.exportPath("squashed"), 1000, 1000))
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.timeouts.mount = 10 * time.Minute // an emulated CPU on a busy machine is slow
	group := int64(4242)
	for i, uid := range []types.UID{"a", "b", "b"} { // b's container starts twice
		v := newTestVolume(k.podsDir, uid, s.volumeSource("data"))
		v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
		v.ReadOnly = uid == "b"
		began := time.Now()
		place, err := k.Mount(t.Context(), v)
		s.requireNoError(err)
		t.Logf("mounted for %s after %s", uid, time.Since(began).Round(time.Millisecond))
		b, err := os.ReadFile(place.Path + "/f")
		if err != nil || string(b) != "data" {
			t.Errorf("mount %d: got %q, %v, want the exported file", i, b, err)
		}
		if err := os.WriteFile(place.Path+"/"+string(uid), nil, 0o644); errors.Is(err, unix.EROFS) != v.ReadOnly {
			t.Errorf("write by pod %s: got %v, want EROFS only if the volume is read-only", uid, err)
		}
		w := newTestVolume(k.podsDir, uid, s.volumeSource("squashed"))
		w.Dir += "-squashed"
		_, err = k.Mount(t.Context(), w)
		s.requireNoError(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(s.exportPath("data"), &st); err != nil || st.Gid != 0 {
		t.Errorf("got group %d, %v, want 0, because fsGroup does not apply to NFS", st.Gid, err)
	}
	if all, err := k.nfsMounts(""); len(all) != 4 || err != nil {
		t.Errorf("got %d mounts, %v, want 4", len(all), err)
	}
	s.requireNoError(k.Release(t.Context(), "a"))
	if got := k.Pods(); len(got) != 1 || got[0] != "b" {
		t.Errorf("got pods %q after releasing a, want only b", got)
	}
	s.requireNoError(k.Release(t.Context(), "b"))
	if len(k.Pods()) != 0 {
		t.Error("a volume is still mounted after both pods were released")
	}
	if _, err := os.Stat(s.exportPath("data") + "/a"); err != nil {
		t.Error(err)
	}
}

// guestUnmountTimeout is long enough for umount to start on an emulated CPU of a busy machine.
const guestUnmountTimeout = 15 * time.Second

// writerEnv makes the test binary act as a pod's process, which writes to the named file and keeps it open.
const writerEnv = "TRIPOD_TEST_WRITES"

func writeAndKeepOpen(path string) {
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

// An unreachable server must not block a mount or a release beyond its timeout, and pending writes must reach the
// server when it returns.
func TestKernelServer_Unreachable(t *testing.T) {
	s := startNFSServer(t, map[string]string{"data": "rw,fsid=1,no_root_squash"})
	if s == nil {
		return
	}
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.timeouts.mount, k.timeouts.unmount = 10*time.Minute, guestUnmountTimeout
	event := ""
	v := newTestVolume(k.podsDir, "old", s.volumeSource("data"))
	v.Warn = func(reason, message string) { event = reason + ": " + message }
	place, err := k.Mount(t.Context(), v)
	s.requireNoError(err)
	t.Log("mounted")
	writer := exec.Command("/proc/self/exe")
	writer.Env = append(os.Environ(), writerEnv+"="+place.Path+"/late")
	out, err := writer.StdoutPipe()
	s.requireNoError(err)
	s.requireNoError(writer.Start())
	_, err = out.Read(make([]byte, 1)) // the data is now in the client's page cache
	s.requireNoError(err)
	reconnect := s.disconnect()
	t.Log("the server is disconnected")
	k.timeouts.mount = 2 * time.Second
	began := time.Now()
	if _, err := k.Mount(t.Context(), newTestVolume(k.podsDir, "new", s.volumeSource("data"))); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
		t.Errorf("got %v, want an error that names the unreachable server", err)
	}
	t.Log("the new pod's mount timed out")
	if _, err := k.Mount(t.Context(), v); err != nil {
		t.Errorf("already mounted volume: got %v, want nil", err)
	}
	s.requireNoError(writer.Process.Kill())
	s.requireNoError(k.Release(t.Context(), "old"))
	if there, err := mounts.Is(v.Dir); there || err != nil {
		t.Errorf("got mounted %v, %v, want false", there, err)
	}
	t.Logf("got event %q after %s", event, time.Since(began))
	if err := mounts.Remove(filepath.Join(k.podsDir, "old")); err != nil {
		t.Error(err)
	}
	t.Log("the pod directory is removed")
	reconnect()
	poll.Until(t, 3*time.Minute, "the pod's last write reaches the server", func() bool {
		b, _ := os.ReadFile(s.exportPath("data") + "/late")
		return strings.HasPrefix(string(b), "written")
	}, poll.Every(100*time.Millisecond))
}

// The client mounts a nested export automatically on first access. Resolving its path requires the server.
func TestKernelServer_NestedExport(t *testing.T) {
	s := startNFSServer(t, map[string]string{"data": "rw,fsid=1,no_root_squash", "data/inner": "rw,fsid=2,no_root_squash,nohide"})
	if s == nil {
		return
	}
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	k.timeouts.mount, k.timeouts.unmount = 10*time.Minute, 10*time.Minute
	for _, uid := range []types.UID{"a", "b"} {
		v := newTestVolume(k.podsDir, uid, nil)
		v.Source, v.PV = nil, &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{PersistentVolumeSource: v1.PersistentVolumeSource{NFS: s.volumeSource("data")},
			MountOptions: []string{"noac"}}} // disable the attribute cache, which would hide the outage for a minute
		place, err := k.Mount(t.Context(), v)
		s.requireNoError(err)
		if b, err := os.ReadFile(place.Path + "/inner/f"); string(b) != "data/inner" {
			t.Fatalf("got %q, %v, want the nested export's file", b, err)
		}
	}
	s.requireNoError(k.Release(t.Context(), "a"))
	defer s.disconnect()()
	k.timeouts.unmount = guestUnmountTimeout
	released := make(chan error, 1)
	go func() { released <- k.Release(t.Context(), "b") }()
	select {
	case err := <-released:
		s.requireNoError(err)
	case <-time.After(10 * guestUnmountTimeout):
		t.Error("Release is blocked on the unreachable server")
	}
	if len(k.Pods()) != 0 {
		t.Errorf("got pods %q, want none", k.Pods())
	}
}
