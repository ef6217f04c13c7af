package daemons

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestRenderConfig_ChangesOnlyTheMonitors(t *testing.T) {
	config := cephapi.HostConfig{FSID: "id", Address: netip.MustParseAddr("2001:db8::1"), Monitors: map[string]netip.AddrPort{"a": netip.MustParseAddrPort("[2001:db8::1]:3300")}}
	edited := renderConfig("", config) + "cluster network = 2001:db8:1::/64\n"
	config.Monitors["b"] = netip.MustParseAddrPort("[2001:db8::2]:3300")
	want := strings.Replace(edited, "\nmon host = [v2:[2001:db8::1]:3300]\n", "\nmon host = [v2:[2001:db8::1]:3300],[v2:[2001:db8::2]:3300]\n", 1)
	if got := renderConfig(edited, config); got != want || got == edited || !strings.Contains(got, "ms bind ipv6 = true") {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestCheckReachable_NamesTheClosedDirectory(t *testing.T) {
	prerequisite.Root(t)
	dir := filepath.Join(t.TempDir(), "closed")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/disk", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := checkReachable(dir + "/disk"); err == nil || !strings.Contains(err.Error(), "cannot enter "+dir+":") {
		t.Errorf("got %v, want an error about %s", err, dir)
	}
}

func TestCheckDisk_RefusesARelativePath(t *testing.T) {
	t.Chdir("/")
	if err := checkDisk(t.Context(), "dev/null"); err == nil || !strings.Contains(err.Error(), "there is no disk dev/null") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestCheckEmpty_SaysWhatItFound(t *testing.T) {
	if err := (hosttool.Tool{Name: "wipefs", Package: "util-linux"}).Find(); err != nil {
		prerequisite.Missing(t, "%v", err)
	}
	for want, c := range map[string]struct {
		size, offset int64
		content      string
	}{
		"":                          {size: minDiskBytes},
		"needs at least":            {size: 1 << 30},
		"without a known signature": {minDiskBytes, 3 << 20, "data"},
		"ceph_bluestore":            {minDiskBytes, 0, "bluestore block device\n"},
	} {
		path := filepath.Join(t.TempDir(), "disk")
		if err := os.WriteFile(path, append(make([]byte, c.offset), c.content...), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, c.size); err != nil {
			t.Fatal(err)
		}
		if err := checkEmpty(t.Context(), path); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCheckNoFormerOSD_FindsDisksThatCephVolumeCouldErase(t *testing.T) {
	const volumes = "  /dev/sda2(0) \n  /dev/sdb(0) ceph.cluster_fsid=own,ceph.osd_id=1\n"
	if err := checkNoFormerOSD(volumes, "own", []string{"1"}); err != nil {
		t.Errorf("got %v for a current OSD, want no error", err)
	}
	for fsid, current := range map[string][]string{"own": {"10"}, "other": {"1"}, "": nil} {
		if err := checkNoFormerOSD(volumes, fsid, current); err == nil || !strings.HasPrefix(err.Error(), "/dev/sdb holds") {
			t.Errorf("cluster %q with the OSDs %v: got %v, want an error about /dev/sdb", fsid, current, err)
		}
	}
}

func TestCheckFreePercent_RefusesWhatAMonitorWould(t *testing.T) {
	for percent, want := range map[uint64]bool{5: true, 6: false} {
		if err := checkFreePercent("/var/lib", percent); (err != nil) != want {
			t.Errorf("%d%% free: got %v, want a refusal: %t", percent, err, want)
		}
	}
}

func TestFindOSD_RecognizesTheOSDOfAnEarlierRequest(t *testing.T) {
	root := t.TempDir()
	for id, osdUUID := range map[string]string{"2": "other", "11": "own"} {
		dir := root + "/osd/ceph-" + id
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/fsid", []byte(osdUUID+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if id, found := findOSD(root, "own"); !found || id != 11 {
		t.Errorf("got the OSD %d (found: %t), want 11", id, found)
	}
	if id, found := findOSD(root, "new"); found {
		t.Errorf("got the OSD %d for a new UUID, want none", id)
	}
}
