package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/features/applications"
)

func TestApplicationWarnings_NameThePeerOnlyForABrokenFile(t *testing.T) {
	for state, wantHost := range map[string]string{applications.Broken: "host2", applications.Failing: ""} {
		got := applicationWarnings("host2", []applications.Status{{Name: "shop", State: state}, {Name: "web", State: applications.Applied}})
		if len(got) != 1 || got[0].Host != wantHost {
			t.Errorf("%s: got %+v, want one warning with the host %q", state, got, wantHost)
		}
	}
}
