package upkeep

import "testing"

func TestCheckKeepsCephRelease_RefusesOnlyAnotherMajorVersionOfADaemon(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		wantRefused    bool
	}{
		{"ceph-osd", "16.2.15+ds-0+deb12u1", "18.2.7+ds-1", true},
		{"ceph-mon", "2:16.2.11-1", "2:18.2.7-1", true},
		{"ceph-mon", "16.2.11+ds-2", "1:16.2.15+ds-0+deb12u1", false},
		{"ceph-common", "16.2.15", "18.2.7", false},
	} {
		change := packageChange{Before: Versions{c.name: c.from}, To: Versions{c.name: c.to}}
		if err := change.checkKeepsCephRelease(); (err != nil) != c.wantRefused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
