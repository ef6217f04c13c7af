package upgrade

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestRollback_HardenedClusterRefusesEarlierRelease(t *testing.T) {
	for _, tc := range []struct {
		from              string
		hardened, refused bool
	}{{"0.1.0~991", false, false}, {"0.1.0~991", true, true}, {"0.2.0", true, false}} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		k.Supply = &supply.Replicator{Records: k.Records}
		plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": tc.from}}}}
		values := map[string]any{planKey: plan.storedPlan()}
		if tc.hardened {
			values[security.Key] = security.NewRecord(security.Settings{Profile: security.Standard})
		}
		must(t, k.Records.Write(t.Context(), values))
		_, err := k.Command(t.Context(), "back", nil)
		after, readErr := k.Plan()
		must(t, readErr)
		if refused := err != nil && strings.Contains(err.Error(), "is hardened"); refused != tc.refused || after.Back == tc.refused {
			t.Errorf("got the error %v and rollback %t, want %+v", err, after.Back, tc)
		}
	}
}

func TestRollback_RefusedUntilExtraAPINamesAreRemoved(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{}).coordinator
	k.Supply, k.PKI = &supply.Replicator{Records: k.Records}, pki.Dir(t.TempDir())
	plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": "0.1.0~991"}}}}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
	generation, err := pki.FirstGeneration(time.Now())
	must(t, err)
	rollBackWith := func(names ...string) error {
		generation.Bundle.APINames = names
		_, err := k.PKI.Adopt([]pki.Generation{generation}, time.Now())
		must(t, err)
		_, err = k.Command(t.Context(), "back", nil)
		return err
	}
	if err := rollBackWith("api.example.com"); err == nil || !strings.Contains(err.Error(), "names remove") {
		t.Errorf("got %v, want the advice to remove the names", err)
	}
	must(t, rollBackWith())
}
