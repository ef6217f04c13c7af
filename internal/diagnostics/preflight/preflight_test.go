package preflight

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func expect(t *testing.T, got Result, status Status, text string) {
	t.Helper()
	if got.Status != status || !strings.Contains(got.String(), text) || (got.Fix == "") != (status == OK) {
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

func TestReport_OnlyFailuresAreErrors(t *testing.T) {
	report := Report{Pass("a", "fine"), Warn("b", "slow", "wait"), Fail("c", "broken", "repair it")}
	var out strings.Builder
	if err := report[:2].Enforce(&out); err != nil || out.String() != "warning: slow: wait\n" {
		t.Errorf("got %q, %v; want one warning and no error", &out, err)
	}
	if err := report.Enforce(&out); fmt.Sprint(err) != "broken: repair it" {
		t.Errorf("got %v, want the failure with its fix", err)
	}
	out.Reset()
	if err := report.Print(&out, ""); err == nil || !strings.HasSuffix(out.String(), "c      failed   broken\n                fix: repair it\n") {
		t.Errorf("got %q, %v; want a table and an error", &out, err)
	}
	out.Reset()
	var decoded struct {
		OK     bool
		Checks Report
	}
	if err := report.Print(&out, "json"); err == nil || json.Unmarshal([]byte(out.String()), &decoded) != nil || decoded.OK || !slices.Equal(decoded.Checks, report) {
		t.Errorf("got %s, %v; want the report as JSON and an error", &out, err)
	}
}

func TestRelease_UnsupportedIsAWarning(t *testing.T) {
	expect(t, Release(rootWith(t, "os-release", "ID=debian\nVERSION_CODENAME=trixie\n")), OK, "trixie")
	expect(t, Release(rootWith(t, "os-release", "ID=linuxmint\nPRETTY_NAME=Mint\n")), Warning, "Mint is not")
	expect(t, Release(t.TempDir()), Warning, "os-release")
}

func TestClock(t *testing.T) {
	now := time.Now()
	expect(t, clockResult(now, true), OK, "is synchronized")
	expect(t, clockResult(now, false), Warning, "not synchronized")
	expect(t, ClockOffset(now, now.Add(time.Minute), "a"), OK, "1m0s")
	expect(t, ClockOffset(now, now.Add(time.Hour), "a"), Failed, "1h0m0s behind")
}

func TestDiskChecks_LeaveNothingBehind(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "not/created")
	expect(t, DiskSpace(dir, 1, 1), OK, "MiB free")
	expect(t, DiskSpace(dir, 1, math.MaxUint64), Warning, "recommended")
	expect(t, DiskSpace(dir, math.MaxUint64, math.MaxUint64), Failed, "at least")
	expect(t, FsyncLatency(dir, time.Hour), OK, "fsync")
	expect(t, FsyncLatency(dir, 0), Warning, "SSD")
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
	expect(t, Port(listener.Addr().String(), "apiPort"), Failed, fmt.Sprintf("(pid %d): stop it, or set apiPort", os.Getpid()))
	expect(t, Port("127.0.0.1:0", "apiPort"), OK, "free")
}

func TestCheckOverlap(t *testing.T) {
	check := func(prefix string, route bool) Result {
		return checkOverlap([]netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}, []hostNetwork{{netip.MustParsePrefix(prefix), "eth1", route}}, "fix")
	}
	expect(t, check("192.0.2.1/24", false), OK, "10.96.0.0/16")
	expect(t, check("10.96.0.77/24", false), Failed, "eth1")
	expect(t, check("10.96.0.77/32", false), Failed, "eth1")
	expect(t, check("10.0.0.1/8", false), Warning, "10.0.0.0/8")
	expect(t, check("10.96.5.0/24", true), Warning, "route")
}

func TestProxy(t *testing.T) {
	hosts := []string{"192.0.2.1:6443", "2001:db8::1"}
	const proxy = "https_proxy=http://user:secret@proxy.example:3128"
	expect(t, Proxy("kubectl", nil, hosts, "here"), OK, "no proxy")
	expect(t, Proxy("kubectl", []string{proxy, "NO_PROXY=192.0.2.0/24,2001:db8::1"}, hosts, "here"), OK, "but not")
	got := Proxy("kubectl", []string{proxy, "no_proxy=localhost"}, hosts, "here")
	expect(t, got, Warning, "add 192.0.2.1,2001:db8::1 to NO_PROXY here")
	if strings.Contains(got.String(), "secret") {
		t.Errorf("got %q, want no password", got)
	}
}

func TestMachineIdentity(t *testing.T) {
	id := MachineID(rootWith(t, "machine-id", "abc\n"))
	expect(t, MachineIdentity("abc", id, "/state", "reset"), OK, "this machine")
	expect(t, MachineIdentity("", id, "/state", "reset"), OK, "no other")
	expect(t, MachineIdentity("def", id, "/state", "reset"), Failed, "clone: reset")
	expect(t, MachineIdentity("def", MachineID(rootWith(t, "machine-id", "uninitialized\n")), "/state", "reset"), Warning, "no machine ID")
}
