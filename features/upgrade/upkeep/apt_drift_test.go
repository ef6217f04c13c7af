package upkeep

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestTaskRelay_RepairsAptConfiguration(t *testing.T) {
	const pinFile = "/etc/apt/preferences.d/tripod-supply"
	installFailingAptAndDpkg(t)
	for name, tc := range map[string]struct {
		change     func(p Place) error
		wantRepair bool
	}{
		"sources overwritten": {func(p Place) error { return os.WriteFile(p.Root+sourcesFile, []byte("URIs: file:/bundle\n"), 0o644) }, true},
		"pin deleted":         {func(p Place) error { return os.Remove(p.Root + pinFile) }, true},
		"directory deleted":   {func(p Place) error { return os.RemoveAll(p.Root + aptConfigDir) }, true},
		"release upgraded": {func(p Place) error {
			return os.WriteFile(p.Root+"/etc/os-release", []byte("ID=debian\nVERSION_CODENAME=trixie\n"), 0o644)
		}, true},
		"written by the other daemon": {func(p Place) error { return p.writeAptConfig(&upkeepapi.Apt{Version: "0.22"}) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAgent(t)
				writeFile(t, a.Root+"/etc/os-release", "ID=debian\nVERSION_CODENAME=bookworm\n")
				must(t, os.MkdirAll(filepath.Dir(a.desiredStateFile()), 0o755))
				go TaskRelay{Place: a.Place, Log: a.Log, Tell: func(context.Context, upkeepapi.Report) error { return nil },
					Next: func(ctx context.Context, after string) (upkeepapi.DesiredState, error) {
						if after != "" {
							<-ctx.Done()
						}
						return upkeepapi.DesiredState{Tag: "unchanged", Apt: &upkeepapi.Apt{Version: "0.1"}}, ctx.Err()
					}}.Run(t.Context())
				// agentRunsWithin stands in for the systemd path unit.
				agentRunsWithin := func(d time.Duration) bool {
					time.Sleep(d)
					synctest.Wait()
					_, err := os.Stat(a.desiredStateFile())
					must(t, a.Run(t.Context()))
					return err == nil
				}
				agentRunsWithin(0)
				must(t, tc.change(a.Place))
				if got := agentRunsWithin(time.Minute); got != tc.wantRepair {
					t.Errorf("got a repair %t, want %t", got, tc.wantRepair)
				}
				wantFileContains(t, a.Root+sourcesFile, aptConfigDir)
				wantFileContains(t, a.Root+pinFile, "controld")
				if agentRunsWithin(5 * time.Minute) {
					t.Error("got another repair, want none without a change")
				}
			})
		})
	}
}

func wantFileContains(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); !strings.Contains(string(got), want) {
		t.Errorf("%s: got %q, %v, want it to contain %q", path, got, err, want)
	}
}

func TestTask_RunsAptOnlyWithRepairedSources(t *testing.T) {
	for _, repairable := range []bool{true, false} {
		calls, a := installFailingAptAndDpkg(t), newAgent(t)
		must(t, os.MkdirAll(a.Dir(), 0o755))
		must(t, a.applyDesiredState(upkeepapi.DesiredState{Apt: &upkeepapi.Apt{}, Order: &upkeepapi.Task{ID: "id", Act: upkeepapi.Preflight}}, &upkeepapi.Report{}))
		must(t, os.Remove(a.Root+sourcesFile))
		if !repairable {
			must(t, os.Mkdir(a.Root+sourcesFile, 0o755))
		}
		must(t, a.Run(t.Context()))
		if ran := strings.Contains(calls(), "apt-get"); ran != repairable {
			t.Errorf("got a run of apt %t, want %t", ran, repairable)
		}
		if repairable {
			wantFileContains(t, a.Root+sourcesFile, aptConfigDir)
		} else {
			wantFileContains(t, a.file("report.json"), "its sources may be wrong")
		}
	}
}
