package upkeep

import (
	"testing"
	"testing/synctest"
)

func TestMergeAptSettings_OnlyATaskKeepsItsOwnSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		states, settings, merged := make(chan DesiredState), make(chan *Apt), make(chan DesiredState, 1)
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
		states <- DesiredState{Tag: "a", Apt: &Apt{Version: "stale"}}
		wantVersion("no update")
		settings <- &Apt{Version: "1"}
		wantVersion("1")
		settings <- &Apt{Version: "1"}
		wantVersion("no update")
		states <- DesiredState{Tag: "b", Apt: &Apt{Version: "2"}, Order: &Task{}}
		wantVersion("2")
		settings <- &Apt{Version: "3"}
		wantVersion("no update")
		states <- DesiredState{Tag: "c", Apt: &Apt{Version: "stale"}}
		wantVersion("3")
	})
}
