package upkeep

import (
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestCheckKeepsCephRelease_RefusesOnlyAnotherMajorVersionOfADaemon(t *testing.T) {
	used, unused := t.TempDir(), t.TempDir()
	must(t, os.MkdirAll(used+"/var/lib/ceph/osd/ceph-0", 0o755))
	must(t, os.MkdirAll(unused+"/var/lib/ceph/osd", 0o755))
	for _, c := range []struct {
		name, from, to string
		wantRefused    bool
	}{
		{"ceph-osd", "16.2.15+ds-0+deb12u1", "18.2.7+ds-1", true},
		{"ceph-mon", "2:16.2.11-1", "2:18.2.7-1", true},
		{"ceph-mon", "16.2.11+ds-2", "1:16.2.15+ds-0+deb12u1", false},
		{"ceph-common", "16.2.15", "18.2.7", false},
	} {
		change := packageChange{Before: upkeepapi.Versions{c.name: c.from}, To: upkeepapi.Versions{c.name: c.to}}
		must(t, change.checkKeepsCephRelease(unused))
		if err := change.checkKeepsCephRelease(used); (err != nil) != c.wantRefused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
