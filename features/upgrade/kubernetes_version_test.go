package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func TestRollback_RefusesVersionSkew(t *testing.T) {
	for name, tc := range map[string]struct {
		cluster                      kubeversion.Minor
		plannedNode, skip, wantError string
	}{
		"before the upgrade is finished": {37, "worker", "", "<nil>"},
		"after it is finished":           {38, "worker", "", "1.38 is finished"},
		"skipped node":                   {37, "worker", "worker", "node worker would stay newer"},
		"node that joined later":         {37, "other", "", "node worker would stay newer"},
	} {
		c := newFakeClusterWithDatabase(t, Plan{})
		c.cachedNode = c.node()
		c.cachedNode.Status.NodeInfo.KubeletVersion = "v1.38.0"
		p := Plan{ID: "id", Request: Request{To: "2"}, Stage: Done, At: 2, Hosts: []Host{
			{Peer, "a", upkeepapi.Versions{"controld": "1"}}, {Node, tc.plannedNode, upkeepapi.Versions{"noded": "1"}},
		}}
		must(t, c.coordinator.Records.Write(t.Context(), map[string]any{
			planKey: p.storedPlan(), clusterversion.Key: clusterversion.Record{Minor: tc.cluster},
			"/tripod/supply/items/controld_1_amd64": supply.Item{Name: "controld_1_amd64", Control: "Tripod-Kubernetes: v1.37.2\n"},
		}))
		if _, err := c.coordinator.Command(t.Context(), "back", strings.Fields(tc.skip)); !strings.Contains(fmt.Sprint(err), tc.wantError) {
			t.Errorf("%s: got %v, want %q", name, err, tc.wantError)
		}
	}
}

func TestPreflight_NeedsThePreviousMinorUpgradeFinished(t *testing.T) {
	for _, tc := range []struct {
		minor           kubeversion.Minor
		finishing, want bool
	}{{37, false, true}, {37, true, false}, {36, false, false}, {38, true, true}, {39, false, false}} {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		must(t, k.Records.Write(t.Context(), map[string]any{clusterversion.Key: clusterversion.Record{Minor: tc.minor, Finishing: tc.finishing}}))
		if got, err := k.checkKubernetesVersion(t.Context(), "Tripod-Kubernetes: v1.38.0\n"); err != nil || (len(got) == 0) != tc.want {
			t.Errorf("%+v: got %v, %v, want passed=%t", tc, got, err, tc.want)
		}
	}
}
