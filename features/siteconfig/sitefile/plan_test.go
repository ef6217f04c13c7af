package sitefile

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
)

func settledSite() *fakeSite {
	return &fakeSite{polls: []poll{allApplied}, nodes: func() nodesettings.Progress { return nodesettings.Progress{} }}
}

func (s *fakeSite) store(t *testing.T, text string) {
	s.site.Settings = s.site.Settings.With(s.compare(t, text, nil).desired.Settings)
}

func TestApply_FailsIfAnotherChangeReplacesAValue(t *testing.T) {
	for other, wantErr := range map[string]bool{"backupKeep: 4": true, "snapshotKeep: 4": false, "nodes: {overrides: [{labels: {a: b}, settings: {maxPods: 70}}]}": false} {
		site := settledSite()
		plan := site.compare(t, "backupKeep: 3\nnodes: {settings: {maxPods: 60}}", nil)
		plan.steps = []sections.Step{{Run: func(context.Context, io.Writer) error { site.store(t, other); return nil }}}
		if _, err := plan.Apply(t.Context(), io.Discard); (err != nil) != wantErr || wantErr && !strings.Contains(err.Error(), "value of backupKeep,") {
			t.Errorf("%s: got %v, want an error with the key: %t", other, err, wantErr)
		}
	}
}

func TestApply_RemovesOnlyFromTheNodeKeysThatAreWritten(t *testing.T) {
	const settings, overrides = `"settings":{"maxPods":50}`, `"overrides":[{"labels":{"a":"b"},"settings":{"maxPods":70}}]`
	for text, c := range map[string]struct {
		want     string
		removals []string
	}{
		"{}":                            {want: settings + "," + overrides},
		"{settings: {maxPods: 60}}":     {want: `"settings":{"maxPods":60},` + overrides},
		"{settings: {}}":                {want: overrides, removals: []string{"maxPods from the node settings"}},
		"{overrides: []}":               {want: settings, removals: []string{"the node override for a=b"}},
		"{settings: {}, overrides: []}": {removals: []string{"the node override for a=b", "maxPods from the node settings"}},
	} {
		site := settledSite()
		site.store(t, "nodes: {"+settings+","+overrides+"}")
		plan := site.compare(t, "nodes: "+text, nil)
		_, err := plan.Apply(t.Context(), io.Discard)
		if got := string(site.site.Settings.Get(siteconfig.NodesKey).Value); err != nil || got != "{"+c.want+"}" || !slices.Equal(plan.Removals, c.removals) || len(plan.Disruptions()) != min(len(c.removals), 1) {
			t.Errorf("%s: got %s, %q and %v, want %+v", text, got, plan.Removals, err, c)
		}
	}
	if got := string(generatedSite{}.export(t).Text); !strings.Contains(got, "  settings: {}\n") || !strings.Contains(got, "  overrides: []\n") {
		t.Errorf("got\n%s\nwant both keys of nodes", got)
	}
}

func TestCheck_AnnouncesAnOutageBelowThreePeers(t *testing.T) {
	for peers := 1; peers <= 3; peers++ {
		for text, restarts := range map[string]bool{"workers: {job: 2}": true, "backupKeep: 3": false} {
			plan := (&fakeSite{polls: []poll{{peers: slices.Repeat(allApplied.peers, peers)}}}).compare(t, text, nil)
			if err := plan.Check(t.Context()); err != nil || strings.Contains(printed(t, plan), "API is unavailable") != (restarts && peers < 3) {
				t.Errorf("%s with %d peers: got %v and %q", text, peers, err, printed(t, plan))
			}
		}
	}
}

func TestReadRollout_CountsHostsThatLagAsDrift(t *testing.T) {
	type peers = []siteconfig.PeerProgress
	for _, c := range []struct {
		peers     peers
		nodes     nodesettings.Progress
		wantDrift bool
	}{
		{peers: peers{{Name: "h1", Reachable: true}}, wantDrift: true},
		{peers: peers{{Name: "h1", Restarting: true}}, wantDrift: true},
		{peers: peers{{Name: "h1"}}},
		{nodes: nodesettings.Progress{Pending: []string{"h1"}}, wantDrift: true},
		{nodes: nodesettings.Progress{Failed: []nodesettings.NodeRefusal{{Node: "h1"}}}, wantDrift: true},
		{nodes: nodesettings.Progress{Offline: []string{"h1"}}},
	} {
		plan := (&fakeSite{polls: []poll{{peers: c.peers}}, nodes: func() nodesettings.Progress { return c.nodes }}).compare(t, "nodes: {}", nil)
		if err := plan.ReadRollout(t.Context()); err != nil || plan.Drift() != c.wantDrift || !strings.Contains(printed(t, plan), "h1") {
			t.Errorf("%+v: got %v and %+v", c, err, plan.Report)
		}
	}
}

func TestApply_KeepsThePeersReasonsWhileThisPeerIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := []siteconfig.PeerProgress{{Name: "b", Restarting: true, Waiting: "the quorum"}, {Name: "c", Problem: "a full disk"}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := awaitPeers(ctx, &fakeSite{polls: []poll{{peers: peers}, {err: io.EOF}}}, generation, io.Discard)
		if got := fmt.Sprint(err); !strings.Contains(got, "peer b: the quorum") || !strings.Contains(got, "peer c: a full disk") {
			t.Errorf("got %v, want both reasons", err)
		}
	})
}

func TestRetry_CallsAResetConnectionARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var out strings.Builder
		err := Retry(ctx, &out, func() error { return &net.OpError{Op: "read", Net: "unix", Err: syscall.ECONNRESET} })
		if got := fmt.Sprint(out.String(), err); strings.Count(got, "is restarting") != 2 || strings.Contains(got, "reset") {
			t.Errorf("got %q, want a restart in the progress and in the error", got)
		}
	})
}

func TestParse_RefusesALeadingZero(t *testing.T) {
	for text, want := range map[string]string{
		"backupKeep: 010": "site.yaml:1: backupKeep: a number", "workers:\n  job: 08": "site.yaml:2: workers.job: a number",
		"backupMiBPerSecond: 0": "<nil>", "controllerQPS: 0.5": "<nil>", "backupTime: '02:00'": "<nil>",
	} {
		if _, err := parse("", text, nil); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestCheckHostLines_RefusesOnlyAContradiction(t *testing.T) {
	host, err := siteconfig.ParseHostFile("controld.yaml", []byte("enableAdmissionPlugins: [AlwaysDeny]"))
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"enableAdmissionPlugins: []":           `enableAdmissionPlugins: the file gives [], but controld.yaml has ["AlwaysDeny"]`,
		"enableAdmissionPlugins: [AlwaysDeny]": "<nil>",
		"backupKeep: 3":                        "<nil>",
	} {
		if err := settledSite().compare(t, text, nil).desired.CheckHostLines("controld.yaml", host.Lines()); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
