package peer

import (
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestWithTimeLeft_KeepsOneWarning(t *testing.T) {
	const forecast = "; at the recent rate they will be full in about 3 hours"
	for name, c := range map[string]struct {
		existing, left string
		low            bool
		want           []string
	}{
		"slow growth":             {left: "about 3 hours"},
		"quick growth":            {left: "about 3 hours", low: true, want: []string{"Ceph's disks are filling up quickly" + forecast}},
		"above the limit":         {existing: "75%", want: []string{"75%"}},
		"growing above the limit": {existing: "75%", left: "about 3 hours", low: true, want: []string{"75%" + forecast}},
	} {
		if got := health.Messages(withTimeLeft(health.FromMessages(health.CephFillingUp, "", c.existing), c.left, c.low)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
