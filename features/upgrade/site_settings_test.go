package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

const oldVersion, newVersion = lastReleaseWithoutSiteSettings, "0.3.0"

type fakeSiteSettings struct {
	inFiles    []siteconfig.Disagreement
	site       siteconfig.Site
	notInFiles map[string][]string
	files      map[string]PeerFile
}

func (f *fakeSiteSettings) CompareFiles(context.Context) []siteconfig.Disagreement { return f.inFiles }
func (f *fakeSiteSettings) Site() (siteconfig.Site, error)                         { return f.site, nil }
func (f *fakeSiteSettings) NotInFiles() (map[string][]string, error)               { return f.notInFiles, nil }
func (f *fakeSiteSettings) PeerFiles(context.Context) map[string]PeerFile          { return f.files }

var (
	peerA, peerB, workerNode = Host{Role: Peer, Name: "a"}, Host{Role: Peer, Name: "b"}, Host{Role: Node, Name: "worker"}

	differentKeep = []siteconfig.Disagreement{{Key: "backupKeep", Values: map[string]string{"a": "3", "b": "9"}}}
	nodeSettings  = siteconfig.Site{Settings: siteconfig.Settings{siteconfig.NodesKey: {Value: json.RawMessage(`{"settings":{"maxPods":50}}`)}}}
)

// newUpgradeFrom stores an upgrade of two peers and a node, of which the first upgraded hosts have the new version.
func newUpgradeFrom(t *testing.T, version string, upgraded int, settings *fakeSiteSettings) *fakeClusterWithDatabase {
	c := newFakeClusterWithDatabase(t, Plan{})
	c.coordinator.Settings = settings
	p := Plan{ID: "id", Request: Request{To: newVersion}, Stage: Install, At: upgraded}
	for i, h := range []Host{peerA, peerB, workerNode} {
		h.Before = upkeepapi.Versions{h.Role.daemonName(): version}
		p.Hosts = append(p.Hosts, h)
		report := upkeepapi.Report{Installed: h.Before}
		if i < upgraded {
			report.Installed = upkeepapi.Versions{h.Role.daemonName(): newVersion}
		}
		must(t, c.coordinator.StoreReport(t.Context(), h, report))
	}
	if upgraded == len(p.Hosts) {
		p.Stage = Done
	}
	must(t, c.coordinator.Records.Write(t.Context(), map[string]any{planKey: p.storedPlan()}))
	return c
}

// finishInstallation lets the current host report that it has a version, and returns the plan after the leader's next step.
func (c *fakeClusterWithDatabase) finishInstallation(version string) Plan {
	p, err := c.coordinator.Plan()
	must(c.t, err)
	h, _ := p.Current()
	report := upkeepapi.Report{Order: p.taskID(), Installed: upkeepapi.Versions{h.Role.daemonName(): version}}
	must(c.t, c.coordinator.StoreOwnReport(c.t.Context(), h, report))
	return c.runSteps(1).Plan
}

func checkContains(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("got %q, want %q in it", got, text)
		}
	}
}

func TestUpgrade_StopsAtTheFirstPeerUntilTheFilesAreEqual(t *testing.T) {
	settings := &fakeSiteSettings{inFiles: differentKeep}
	c := newUpgradeFrom(t, oldVersion, 0, settings)
	for range 2 {
		p := c.finishInstallation(newVersion)
		if p.Runs() || p.At != 0 {
			t.Fatalf("got %+v, want a stop at the first peer", p)
		}
		checkContains(t, p.Stopped[0], "backupKeep is 3 on a, and 9 on b", "`controld upgrade`")
		_, err := c.coordinator.Command(t.Context(), "resume", nil)
		must(t, err)
	}
	settings.inFiles = nil
	if p := c.finishInstallation(newVersion); !p.Runs() || p.Stage != Settle {
		t.Errorf("with equal files: got %+v, want the upgrade to go on", p)
	}
}

func TestUpgrade_IgnoresTheFilesOnceNoOtherPeerNeedsThem(t *testing.T) {
	for name, c := range map[string]*fakeClusterWithDatabase{
		"the last peer":     newUpgradeFrom(t, oldVersion, 1, &fakeSiteSettings{inFiles: differentKeep}),
		"a later old build": newUpgradeFrom(t, "0.2.1", 0, &fakeSiteSettings{inFiles: differentKeep}),
	} {
		if p := c.finishInstallation(newVersion); !p.Runs() || p.Stage != Settle {
			t.Errorf("%s: got %+v, want the upgrade to go on", name, p)
		}
	}
}

func TestUpgrade_RollsBackAfterTheStopForDifferentFiles(t *testing.T) {
	c := newUpgradeFrom(t, oldVersion, 0, &fakeSiteSettings{inFiles: differentKeep})
	c.finishInstallation(newVersion)
	_, err := c.coordinator.Command(t.Context(), "back", nil)
	must(t, err)
	if p := c.runSteps(1); p.OrderFor(Peer, "a") == nil || len(p.Hosts) != 1 {
		t.Errorf("got %+v, want a task for the one upgraded peer", p)
	}
}

func TestCheckSettings_FailsWithBothValues(t *testing.T) {
	undecided := siteconfig.Site{Disagreements: differentKeep}
	for name, c := range map[string]struct {
		settings  fakeSiteSettings
		installed string
		system    bool
		wantFix   string
	}{
		"undecided key":             {settings: fakeSiteSettings{site: undecided}, installed: newVersion, wantFix: "controld config apply"},
		"files before the adoption": {settings: fakeSiteSettings{inFiles: differentKeep}, installed: oldVersion + fipsSuffix, wantFix: "systemctl reload"},
		"files after the adoption":  {settings: fakeSiteSettings{inFiles: differentKeep}, installed: newVersion},
		"system upgrade":            {settings: fakeSiteSettings{site: undecided}, installed: newVersion, system: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := newCoordinatorWithPackage(t, "Tripod-Kubernetes: 1.37.3")
			k.Settings = &c.settings
			var state stageState
			must(t, k.preflight(t.Context(), Plan{Request: Request{To: "2", System: c.system}}, []Member{{Host: peerA, Package: c.installed}}, nil, nil, &state))
			got := strings.Join(state.blockingProblems.Strings(), "\n")
			if c.wantFix != "" {
				checkContains(t, got, "backupKeep is 3 on a, and 9 on b", c.wantFix)
			} else if got != "" {
				t.Errorf("got %q, want no problem", got)
			}
		})
	}
}

func TestRollback_RefusedIfItWouldLoseSettings(t *testing.T) {
	notInB := map[string][]string{"b": {"authenticationConfig", "backupS3"}}
	laterKeyInB := map[string]PeerFile{"a": {Keys: []string{"backupKeep"}}, "b": {Keys: []string{"backupKeep", "backupkeepdaily"}}}
	for name, c := range map[string]struct {
		from        string
		upgraded    int
		settings    fakeSiteSettings
		wantRefusal []string
	}{
		"nothing has changed":             {from: oldVersion, upgraded: 3},
		"keys only in the store":          {from: oldVersion, upgraded: 3, settings: fakeSiteSettings{notInFiles: notInB}, wantRefusal: []string{"on b", "authenticationConfig, backupS3", "export --dir"}},
		"during the upgrade":              {from: oldVersion, upgraded: 2, settings: fakeSiteSettings{notInFiles: notInB}, wantRefusal: []string{"on b"}},
		"node settings":                   {from: "0.2.0", upgraded: 3, settings: fakeSiteSettings{site: nodeSettings}, wantRefusal: []string{"noded.yaml", "nodes: {settings: {}, overrides: []}"}},
		"the peer has 0.2.0 again":        {from: oldVersion, upgraded: 1, settings: fakeSiteSettings{notInFiles: notInB}},
		"a later key in the store":        {from: oldVersion, upgraded: 3, settings: fakeSiteSettings{notInFiles: map[string][]string{"b": keysAfterFloor}}},
		"a later key in a file":           {from: oldVersion, upgraded: 3, settings: fakeSiteSettings{files: laterKeyInB}, wantRefusal: []string{"on b has backupkeepdaily\n", "Remove"}},
		"a later key on no upgraded peer": {from: oldVersion, upgraded: 1, settings: fakeSiteSettings{files: laterKeyInB}},
		"to a later release":              {from: "0.2.1", upgraded: 3, settings: fakeSiteSettings{notInFiles: notInB, site: nodeSettings, files: laterKeyInB}},
	} {
		t.Run(name, func(t *testing.T) {
			k := newUpgradeFrom(t, c.from, c.upgraded, &c.settings).coordinator
			_, err := k.Command(t.Context(), "back", nil)
			checkContains(t, fmt.Sprint(err), c.wantRefusal...)
			p, readErr := k.Plan()
			must(t, readErr)
			if got, want := p.Back || p.Then == "back", c.wantRefusal == nil; got != want {
				t.Errorf("got rollback=%t (%v), want %t", got, err, want)
			}
		})
	}
}

func TestRollback_StopsIfASettingChangesMeanwhile(t *testing.T) {
	settings := &fakeSiteSettings{}
	c := newUpgradeFrom(t, oldVersion, 3, settings)
	_, err := c.coordinator.Command(t.Context(), "back", nil)
	must(t, err)
	c.runSteps(1)
	c.finishInstallation(oldVersion)
	settings.notInFiles = map[string][]string{"a": {"backupKeep"}}
	p := c.runSteps(2)
	if p.Runs() || p.OrderFor(Peer, "b") != nil || p.Unreported != "" {
		t.Fatalf("got %+v, want a stop before the first peer", p)
	}
	checkContains(t, p.Stopped[0], "on a", "backupKeep")

	settings.notInFiles = nil
	_, err = c.coordinator.Command(t.Context(), "resume", nil)
	must(t, err)
	if p := c.runSteps(1); p.OrderFor(Peer, "b") == nil {
		t.Errorf("after the fix: got %+v, want a task for peer b", p)
	}
}
