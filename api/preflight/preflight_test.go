package preflight

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
)

func expect(t *testing.T, got health.Result, status health.Status, text string) {
	t.Helper()
	if got.Status != status || !strings.Contains(got.String(), text) || (got.Fix == "") != (status == health.StatusOK) {
		t.Errorf("got %s %q, want %s with %q, and a fix unless it passed", got.Status, got, status, text)
	}
}

func rootWith(t *testing.T, name, content string) string {
	t.Helper()
	root := t.TempDir()
	if err := errors.Join(os.Mkdir(root+"/etc", 0o755), os.WriteFile(root+"/etc/"+name, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestRelease_UnsupportedIsAWarning(t *testing.T) {
	expect(t, Release(rootWith(t, "os-release", "ID=debian\nVERSION_CODENAME=trixie\n")), health.StatusOK, "trixie")
	expect(t, Release(rootWith(t, "os-release", "ID=linuxmint\nPRETTY_NAME=Mint\n")), health.StatusWarning, "Mint is not")
	expect(t, Release(t.TempDir()), health.StatusWarning, "os-release")
}

func TestClock(t *testing.T) {
	now := time.Now()
	expect(t, clockResult(now, true), health.StatusOK, "is synchronized")
	expect(t, clockResult(now, false), health.StatusWarning, "not synchronized")
	expect(t, ClockOffset(now, now.Add(time.Minute), "a"), health.StatusOK, "1m0s")
	expect(t, ClockOffset(now, now.Add(time.Hour), "a"), health.StatusFailed, "1h0m0s behind")
}

func TestDiskChecks_LeaveNothingBehind(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "not/created")
	expect(t, DiskSpace("", dir, 1, 1), health.StatusOK, "MiB free")
	expect(t, DiskSpace("", dir, 1, math.MaxUint64), health.StatusWarning, "recommended")
	expect(t, DiskSpace("", dir, math.MaxUint64, math.MaxUint64), health.StatusFailed, "at least")
	expect(t, FsyncLatency(health.CheckFsyncLatency, "", dir, time.Hour), health.StatusOK, "fsync")
	expect(t, FsyncLatency(health.CheckFsyncLatency, "", dir, 0), health.StatusWarning, "SSD")
	if entries, err := os.ReadDir(parent); err != nil || len(entries) > 0 {
		t.Errorf("got %v, %v; want an empty directory", entries, err)
	}
}

func TestPort_NamesTheOwner(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	expect(t, Port(listener.Addr().String(), "apiPort"), health.StatusFailed, fmt.Sprintf("(pid %d): stop it, or set apiPort", os.Getpid()))
	expect(t, Port("127.0.0.1:0", "apiPort"), health.StatusOK, "free")
}

func TestCheckOverlap(t *testing.T) {
	check := func(prefix string, route bool) health.Result {
		return checkOverlap([]netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}, []hostNetwork{{netip.MustParsePrefix(prefix), "eth1", route}}, "fix")
	}
	expect(t, check("192.0.2.1/24", false), health.StatusOK, "10.96.0.0/16")
	expect(t, check("10.96.0.77/24", false), health.StatusFailed, "eth1")
	expect(t, check("10.96.0.77/32", false), health.StatusFailed, "eth1")
	expect(t, check("10.0.0.1/8", false), health.StatusWarning, "10.0.0.0/8")
	expect(t, check("10.96.5.0/24", true), health.StatusWarning, "route")
}

func TestProxy(t *testing.T) {
	hosts := []string{"192.0.2.1:6443", "2001:db8::1"}
	const proxy = "https_proxy=http://user:secret@proxy.example:3128"
	expect(t, Proxy("kubectl", nil, hosts, "here"), health.StatusOK, "no proxy")
	expect(t, Proxy("kubectl", []string{proxy, "NO_PROXY=192.0.2.0/24,2001:db8::1"}, hosts, "here"), health.StatusOK, "but not")
	got := Proxy("kubectl", []string{proxy, "no_proxy=localhost"}, hosts, "here")
	expect(t, got, health.StatusWarning, "add 192.0.2.1,2001:db8::1 to NO_PROXY here")
	if strings.Contains(got.String(), "secret") {
		t.Errorf("got %q, want no password", got)
	}
}

func TestMachineIdentity(t *testing.T) {
	id := MachineID(rootWith(t, "machine-id", "abc\n"))
	expect(t, MachineIdentity("abc", id, "/state", "reset"), health.StatusOK, "this machine")
	expect(t, MachineIdentity("", id, "/state", "reset"), health.StatusOK, "no other")
	expect(t, MachineIdentity("def", id, "/state", "reset"), health.StatusFailed, "clone: reset")
	expect(t, MachineIdentity("def", MachineID(rootWith(t, "machine-id", "uninitialized\n")), "/state", "reset"), health.StatusWarning, "no machine ID")
}

func TestDescribeShortage_Thresholds(t *testing.T) {
	for name, test := range map[string]struct {
		stat unix.Statfs_t
		want string
	}{
		"large disk with 1% free":  {unix.Statfs_t{Blocks: 1e6, Bavail: 1e4}, ""},
		"small disk with 50% free": {unix.Statfs_t{Blocks: 500, Bavail: 250}, ""},
		"no blocks":                {unix.Statfs_t{Blocks: 500, Bavail: 20}, "20 MiB of 500 MiB free"},
		"no inodes":                {unix.Statfs_t{Blocks: 500, Bavail: 250, Files: 9000, Ffree: 3}, "3 of 9000 inodes free"},
	} {
		test.stat.Bsize = 1 << 20
		if got := describeShortage(test.stat); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestFsyncLatency_ComparesWithTheLimit(t *testing.T) {
	dir := t.TempDir()
	if got := FsyncLatency(health.CheckDiskLatency, "a", dir, time.Hour).Warning; got != nil {
		t.Errorf("got %+v, want no warning", got)
	}
	if got := FsyncLatency(health.CheckDiskLatency, "a", dir, 0).Warning; got == nil || got.Code != health.DiskSlow {
		t.Errorf("got %+v, want disk-slow", got)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("got %v and the error %v, want an empty directory", files, err)
	}
}

func TestFsyncLatency_PreflightIsStricterThanDoctor(t *testing.T) {
	expect(t, FsyncLatency(health.CheckFsyncLatency, "", t.TempDir(), time.Hour), health.StatusOK, "90th percentile")
	expect(t, FsyncLatency(health.CheckDiskLatency, "a", t.TempDir(), time.Hour), health.StatusOK, "median")
}

func TestWriteFailure_DoesNotBlameTheDiskForMissingPermissions(t *testing.T) {
	for errno, want := range map[unix.Errno]string{unix.EACCES: "as root", unix.EIO: "replace the disk"} {
		expect(t, health.CheckFsyncLatency.Found(writeFailure("", "/state", &os.PathError{Err: errno})), health.StatusWarning, want)
	}
}
