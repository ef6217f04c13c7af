package peer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantText checks that got contains want, or is empty if want is.
func wantText(t *testing.T, name, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestMonitorProblems_NameEachUnsuitableHost(t *testing.T) {
	for want, change := range map[string]func(*host){
		"":                              func(h *host) { h.minOffset, h.maxOffset = 40*time.Millisecond, time.Second }, // The measurement proves no skew.
		"clocks of nodes a.site and c":  func(h *host) { h.minOffset, h.maxOffset = -time.Second, -70*time.Millisecond },
		"of memory":                     func(h *host) { h.freeMemory = 1 << 30 },
		"WITH=ceph":                     func(h *host) { h.Release = 0 },
		"would get Ceph 16 and 18":      func(h *host) { h.Release = 18 },
		"belongs to the Ceph cluster x": func(h *host) { h.FSID = "x" },
		"change the host name to c":     func(h *host) { h.Hostname = "debian" },
		"address already in use":        func(h *host) { h.MonitorPortError = "address already in use" },
		"reached on TCP port 6800":      func(h *host) { h.TestPort, h.portIsBlocked = 6800, true },
		"run a monitor: only 4%":        func(h *host) { h.MonitorSpaceError = "only 4% are free" },
		"different IP families":         func(h *host) { h.address = netip.MustParseAddr("2001:db8::1") },
		"the same short host name":      func(h *host) { h.node.Name, h.Hostname = "a.other", "a" },
	} {
		var hosts []host
		for i, name := range []string{"a", "b", "c"} {
			hosts = append(hosts, host{
				HostState: cephapi.HostState{Hostname: name, Release: 16}, node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name + ".site"}},
				address: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), freeMemory: 8 << 30, minOffset: -time.Millisecond, maxOffset: time.Millisecond,
			})
		}
		change(&hosts[2])
		wantText(t, "the preflight check", errorText(errors.Join(monitorProblems(hosts, "own", oldestRelease)...)), want)
	}
}

func TestCheckRemoval_NeedsRoomForThreeCopies(t *testing.T) {
	disk := func(id int, host string, up bool, bytes int64) cephapi.Disk {
		return cephapi.Disk{ID: id, Host: host, Up: up, In: true, Bytes: bytes, UsedBytes: 500}
	}
	removed := disk(0, "a", true, 1000)
	for name, c := range map[string]struct {
		others []cephapi.Disk
		want   string
	}{
		"no replacement":             {nil, "only 2 hosts"},
		"a failed replacement":       {[]cephapi.Disk{disk(3, "a", false, 2000)}, "only 2 hosts"},
		"a small replacement":        {[]cephapi.Disk{disk(3, "a", true, 1000)}, "lack the space"},
		"a large replacement":        {[]cephapi.Disk{disk(3, "a", true, 2000)}, ""},
		"a disk in a new host":       {[]cephapi.Disk{disk(3, "d", true, 2000)}, ""},
		"a small disk in a new host": {[]cephapi.Disk{disk(3, "d", true, 600)}, "disks of d would lack the space"},
		"a disk in an old host":      {[]cephapi.Disk{disk(3, "b", true, 2000)}, "only 2 hosts"},
	} {
		wantText(t, name, errorText(checkRemoval(removed, append(c.others, removed, disk(1, "b", true, 1000), disk(2, "c", true, 1000)))), c.want)
	}
}

func TestWarnings_SayWhetherVolumesWait(t *testing.T) {
	status := func(code string, muted bool, percent int64) (s ceph.Status) {
		s.Usage.Total, s.Usage.Used = 100<<30, percent<<30
		s.Health.Checks = map[string]ceph.HealthCheck{code: {Muted: muted}}
		return s
	}
	for name, c := range map[string]struct {
		status ceph.Status
		err    error
		want   string
	}{
		"a muted check": {status("OSD_DOWN", true, 69), nil, ""},
		"a failed disk": {status("OSD_DOWN", false, 0), nil, "ceph-unhealthy"},
		"a full disk":   {status("OSD_FULL", false, 0), nil, "ceph-unavailable"},
		"little space":  {status("OSD_DOWN", true, 71), nil, "ceph-filling-up"},
		"no disk":       {ceph.Status{}, nil, "ceph-unavailable"},
		"a timeout":     {ceph.Status{}, context.DeadlineExceeded, "ceph-health-unknown"},
	} {
		got := ""
		for _, w := range warningsOf(connection{}, observation{status: c.status, err: c.err, monitors: monitorStates{ceph.Answering: {"a"}}}) {
			got += fmt.Sprint(w.Code)
		}
		wantText(t, name, got, c.want)
	}
}
