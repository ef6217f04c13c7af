package upkeep

import (
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestMergeAptSettings_OnlyATaskKeepsItsOwnSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		states, settings, merged := make(chan upkeepapi.DesiredState), make(chan *upkeepapi.Apt), make(chan upkeepapi.DesiredState, 1)
		go mergeAptSettings(t.Context(), states, settings, merged)
		wantVersion := func(want string) {
			t.Helper()
			synctest.Wait()
			got := "no update"
			if len(merged) > 0 {
				got = (<-merged).Apt.Version
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		states <- upkeepapi.DesiredState{Tag: "a", Apt: &upkeepapi.Apt{Version: "stale"}}
		wantVersion("no update")
		settings <- &upkeepapi.Apt{Version: "1"}
		wantVersion("1")
		settings <- &upkeepapi.Apt{Version: "1"}
		wantVersion("no update")
		states <- upkeepapi.DesiredState{Tag: "b", Apt: &upkeepapi.Apt{Version: "2"}, Order: &upkeepapi.Task{}}
		wantVersion("2")
		settings <- &upkeepapi.Apt{Version: "3"}
		wantVersion("no update")
		states <- upkeepapi.DesiredState{Tag: "c", Apt: &upkeepapi.Apt{Version: "stale"}}
		wantVersion("3")
	})
}
