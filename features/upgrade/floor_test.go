package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
)

func TestRollback_RefusedBelowTheFloor(t *testing.T) {
	for _, role := range []Role{Peer, Node} {
		for before, wantRefused := range map[string]bool{"0.1.0~2203": true, "0.2.0": false, "0.2.0+git20270104222146": false} {
			host := Host{Role: role, Name: "a", Before: upkeepapi.Versions{role.daemonName(): before}}
			k := newFakeClusterWithDatabase(t, Plan{}).coordinator
			k.Supply = &supply.Replicator{Records: k.Records}
			plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Done, At: 1, Hosts: []Host{host}}
			must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
			_, err := k.Command(t.Context(), "back", nil)
			after, readErr := k.Plan()
			must(t, readErr)
			if refused := strings.Contains(fmt.Sprint(err), "0.2.0 or later"); refused != wantRefused || after.Back == wantRefused {
				t.Errorf("%s back to %s: got %v and rollback=%t, want refused=%t", role, before, err, after.Back, wantRefused)
			}
		}
	}
}

func TestRollback_OfARunningUpgradeIsRefusedBelowTheFloor(t *testing.T) {
	k := newFakeClusterWithDatabase(t, Plan{}).coordinator
	host := Host{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": "0.1.0~2203"}}
	plan := Plan{ID: "id", Request: Request{To: "0.3.0"}, Stage: Settle, Hosts: []Host{host}}
	must(t, k.Records.Write(t.Context(), map[string]any{planKey: plan.storedPlan()}))
	if _, err := k.Command(t.Context(), "back", nil); !strings.Contains(fmt.Sprint(err), "0.2.0 or later") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestBegin_RefusesATargetBelowTheFloor(t *testing.T) {
	k := newCoordinatorWithPackage(t, "")
	item := supply.Item{Name: "controld_0.1.0~2203_amd64", Control: "Package: controld\nVersion: 0.1.0~2203\nArchitecture: amd64\n"}
	must(t, k.Records.Write(t.Context(), map[string]any{supply.Dir + "items/" + item.Name: item}))
	if _, err := k.Begin(t.Context(), Request{To: "0.1.0~2203"}); !strings.Contains(fmt.Sprint(err), "0.2.0 or later") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestCheckVersions_FailsForASkippedNodeBelowTheFloor(t *testing.T) {
	k := newCoordinatorWithPackage(t, "Tripod-Kubernetes: 1.37.3")
	node := Host{Role: Node, Name: "n"}
	for _, c := range []struct {
		member     Member
		wantFailed bool
	}{
		{member: Member{Host: node, Package: "0.1.0~2203"}, wantFailed: true},
		{member: Member{Host: node, Kubernetes: "v1.37.3+tripod.0.1.0-362"}, wantFailed: true}, // It reports no package.
		{member: Member{Host: node, Package: "0.2.0", Kubernetes: "v1.37.3+tripod.0.2.0"}},
		{member: Member{Host: node}},
	} {
		problems, err := k.checkVersions(t.Context(), Plan{Request: Request{To: "2", Skip: []string{node.Name}}}, []Member{c.member})
		must(t, err)
		if failed := strings.Contains(strings.Join(problems.Strings(), "\n"), "upgrade to 0.2.0 first"); failed != c.wantFailed {
			t.Errorf("%+v: got %v, want failed=%t", c.member, problems, c.wantFailed)
		}
	}
}
