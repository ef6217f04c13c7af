package supply_test

import (
	"testing"

	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestCheckSingleRelease(t *testing.T) {
	const noble, trixie = "Ubuntu 24.04 LTS", "Debian GNU/Linux 13 (trixie)"
	for _, tc := range []struct {
		otherPeer, node string
		mixed           bool
	}{{"", "Ubuntu 24.04.2 LTS", false}, {noble, trixie, true}, {trixie, noble, true}} {
		peers := st.Peers(t, 2, 1<<20)
		peers[0].Release = func() string { return noble }
		peers[1].Release = func() string { return tc.otherPeer }
		peers[0].NodeReleases = func() ([]string, error) { return []string{tc.node}, nil }
		if err := peers[0].Client.CheckSingleRelease(t.Context()); (err != nil) != tc.mixed {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}
