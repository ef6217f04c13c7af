package inspect

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
)

func TestPrintStatus_ShowsAPlannedReaddressOnce(t *testing.T) {
	const mapping = "192.0.2.1=192.0.2.2"
	for _, operations := range [][]operation.Status{nil, {{Kind: operation.Readdress, State: operation.Planned, Progress: mapping}}} {
		var out strings.Builder
		err := PrintStatus(&out, peer.Status{Operations: operations, Health: []health.Warning{health.New(health.ReaddressPlanned, "a", mapping)}})
		if err != nil || strings.Count(out.String(), mapping) != 1 {
			t.Errorf("got %q, %v, want the mapping once", out.String(), err)
		}
	}
}
