package upgrade

import (
	"reflect"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestCommand_RefusesPlanThatNoLongerMatchesHosts(t *testing.T) {
	const clusterBeforeRestore = 7
	finished := func(from, to string) Plan {
		return Plan{ID: "to-" + to, Request: Request{To: to}, Stage: Done, At: 2, Hosts: []Host{
			{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": from}},
			{Role: Node, Name: "worker", Before: upkeepapi.Versions{"noded": from}}}}
	}
	restored := func(p Plan, stage Stage, at int) Plan {
		p.Cluster, p.Stage, p.At = clusterBeforeRestore, stage, at
		return p
	}
	first, second := finished("1", "2"), finished("2", "3")
	second.OneWay = "the store format changes"
	system := Plan{ID: "system", Request: Request{System: true}, Stage: Done, At: 1, Hosts: []Host{{Role: Node, Name: "worker", Before: upkeepapi.Versions{"libc": "1"}}}}

	for name, tc := range map[string]struct {
		earlier, latest Plan
		peer, node      string // installed versions
		commands, skip  string
		wantError       string // of the last command
	}{
		"pre-upgrade snapshot restored and cancelled": {earlier: restored(first, Done, 2), latest: restored(second, Snapshot, 0), peer: "3", node: "3", commands: "cancel back", wantError: "was to 2, but peer a has 3"},
		"older snapshot restored":                     {latest: restored(first, Done, 2), peer: "3", node: "2", commands: "back", wantError: "peer a has 3"},
		"older upgrade restored and resumed":          {latest: restored(first, Snapshot, 0), peer: "3", node: "3", commands: "resume", wantError: "cannot resume"},
		"older rollback restored and resumed":         {latest: restored(first.rollbackPlan(), Install, 0), peer: "3", node: "3", commands: "resume", wantError: "cannot roll back"},
		"older system upgrade restored":               {earlier: restored(system, Done, 1), latest: restored(second, Snapshot, 0), peer: "3", node: "3", commands: "cancel back", wantError: "restored or recovered"},
		"node upgraded manually":                      {latest: first, peer: "2", node: "3", commands: "back", wantError: "node worker has 3: --skip"},
		"node downgraded manually":                    {latest: first, peer: "2", node: "1.5", commands: "back", wantError: "node worker has 1.5"},

		"changed node is skipped":        {latest: first, peer: "2", node: "3", commands: "back", skip: "worker"},
		"node already rolled back":       {latest: first, peer: "2", node: "1", commands: "back"},
		"restored with unchanged hosts":  {latest: restored(first, Done, 2), peer: "2", node: "2", commands: "back"},
		"system upgrade without restore": {latest: system, peer: "2", node: "2", commands: "back"},
	} {
		t.Run(name, func(t *testing.T) {
			k := newFakeClusterWithDatabase(t, Plan{}).coordinator
			must(t, k.Records.Write(t.Context(), map[string]any{planKey: tc.latest.storedPlan(), lastEffectivePlanKey: tc.earlier.storedPlan()}))
			must(t, k.StoreReport(t.Context(), first.Hosts[0], upkeepapi.Report{Installed: upkeepapi.Versions{"controld": tc.peer}}))
			must(t, k.StoreReport(t.Context(), first.Hosts[1], upkeepapi.Report{Installed: upkeepapi.Versions{"noded": tc.node}}))
			var before Plan
			var err error
			for command := range strings.FieldsSeq(tc.commands) {
				must(t, err)
				before, err = k.Plan()
				must(t, err)
				_, err = k.Command(t.Context(), command, strings.Fields(tc.skip))
			}
			after, readErr := k.Plan()
			must(t, readErr)
			if tc.wantError == "" {
				if err != nil || !after.Back || !after.Runs() {
					t.Errorf("got %+v, %v, want a running rollback", after, err)
				}
			} else if err == nil || !strings.Contains(err.Error(), tc.wantError) || !reflect.DeepEqual(after, before) {
				t.Errorf("got %+v, %v, want an unchanged plan and an error with %q", after, err, tc.wantError)
			}
		})
	}
}

func TestRollbackTask_NamesTheVersionToUndo(t *testing.T) {
	p := Plan{ID: "id", Request: Request{To: "2"}, Back: true, Stage: Install, Hosts: []Host{{Role: Peer, Name: "a"}}}
	if got := p.OrderFor(Peer, "a").RollbackFrom; got != "2" {
		t.Errorf("got RollbackFrom %q, want 2", got)
	}
}
