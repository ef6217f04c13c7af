package upgrade

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/records"
)

type fakeFencing struct{ inUse error }

func (f fakeFencing) CheckUnused() (records.Version, error) {
	return records.Version{Key: "/settings"}, f.inUse
}

func TestRollback_RefusesReleaseWithoutFencingWhileInUse(t *testing.T) {
	enabled := errors.New("fencing is enabled")
	for _, tc := range []struct {
		from        string
		inUse, want error
	}{{"0.1.0~991", nil, nil}, {"0.1.0~991", enabled, enabled}, {"0.2.0", enabled, nil}} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		k.Supply = &supply.Replicator{Records: k.Records}
		k.Fencing = fakeFencing{tc.inUse}
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": tc.from}}}}
		must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
		if _, err := k.Command(t.Context(), "back", nil); !errors.Is(err, tc.want) {
			t.Errorf("rollback to %s: got %v, want %v", tc.from, err, tc.want)
		}
	}
}
