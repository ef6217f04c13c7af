package upgrade

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestBegin_DryRunStoresNoPlan(t *testing.T) {
	k := newCoordinatorWithPackage(t, "Section: admin")
	planned, err := k.Begin(hostapi.ServingDryRun(t.Context()), Request{})
	must(t, err)
	if stored, _, err := k.readPlan(); err != nil || planned.To != "2" || stored.ID == planned.ID {
		t.Errorf("got the plan %+v and the stored plan %+v (%v), want an upgrade to 2 that is not stored", planned, stored, err)
	}
}
