package sitefile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
)

// poll is one answer to siteconfig.ProgressRoute.
type poll struct {
	peers   []siteconfig.PeerProgress
	failure *siteconfig.Failure
	err     error
}

var allApplied = poll{peers: []siteconfig.PeerProgress{{Name: "a", Reachable: true, Applied: true}}}

// fakeSite is the admin socket of a peer. It repeats the last of its polls.
type fakeSite struct {
	mu                sync.Mutex
	site              siteconfig.Site
	refusal           error
	polls             []poll
	nodes             func() nodesettings.Progress
	directoryProblem  string
	requests, answers int
}

const generation = 5

func (s *fakeSite) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path, isDryRun := strings.CutPrefix(r.URL.Path, "/dry-run")
	switch {
	case path == siteconfig.ProgressRoute.Path:
		p := s.polls[min(s.answers, len(s.polls)-1)]
		s.answers++
		return answer(route, r, func(hostapi.None) (siteconfig.Progress, error) {
			return siteconfig.Progress{Generation: generation, Peers: p.peers, Failure: p.failure}, p.err
		})
	case path == siteconfig.ChangeRoute.Path && r.Method == http.MethodPost:
		return answer(route, r, func(changes siteconfig.Settings) (siteconfig.Change, error) {
			next := s.site.Settings.With(changes)
			change := siteconfig.Change{Generation: generation, Keys: s.site.Settings.Changed(next), RestartKeys: s.site.Settings.NeedRestart(next)}
			if !isDryRun && s.refusal == nil {
				s.site.Settings = next
				s.requests++
			}
			return change, s.refusal
		})
	case path == nodesettings.ProgressRoute.Path:
		return answer(route, r, func(hostapi.None) (nodesettings.Progress, error) { return s.nodes(), nil })
	case path == sections.CheckDirectoryRoute.Path:
		return answer(route, r, func(sections.Directory) (sections.DirectoryCheck, error) {
			return sections.DirectoryCheck{Problem: s.directoryProblem}, nil
		})
	case path == siteconfig.SettingsRoute.Path:
		return answer(route, r, func(hostapi.None) (siteconfig.Site, error) { return s.site, nil })
	}
	return answer(route, r, func(hostapi.None) (hostapi.None, error) { return hostapi.None{}, nil })
}

func answer[Request, Response any](route hostapi.Spec, r *http.Request, f func(Request) (Response, error)) (*http.Response, error) {
	serve := func(_ context.Context, _ string, request Request) (Response, error) { return f(request) }
	return hostapitest.Func[Request, Response](serve).Send(route, r)
}

func (s *fakeSite) compare(t *testing.T, text string, files map[string]string) *Plan {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "site")
	writeFiles(t, dir, files)
	plan, err := Compare(t.Context(), s, Input{Name: "site.yaml", Dir: dir, Text: []byte(text)}, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func printed(t *testing.T, p *Plan) string {
	var text strings.Builder
	if err := p.Print(&text); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

const bucket = "backupS3: {endpoint: 'https://s3', bucket: b, accessKeyFile: key, secretKeyFile: key, caFile: ca}\n"

func TestApply_ChangesNothingTheSecondTime(t *testing.T) {
	site := &fakeSite{polls: []poll{allApplied}}
	for run, wantChange := range []bool{true, false} {
		plan := site.compare(t, "backupKeep: 3\n"+bucket, map[string]string{"key": secret, "ca": "a"})
		if err := plan.Check(t.Context()); err != nil || site.requests != run {
			t.Fatalf("got %v after %d requests, want a dry run", err, site.requests)
		}
		outcome, err := plan.Apply(t.Context(), io.Discard)
		if err != nil || outcome.Changed != wantChange || plan.Drift() != wantChange || site.requests != run+1 {
			t.Errorf("run %d: got %+v, %v and %d requests, want changed=%t and one request per run", run, outcome, err, site.requests, wantChange)
		}
	}
}

func TestCompare_ShowsChangesButNoSecret(t *testing.T) {
	site := &fakeSite{}
	const file = bucket + "auditPolicy: policy\n"
	site.site.Settings = site.compare(t, file+"snapshotKeep: 3\n", map[string]string{"key": secret, "ca": "PRIVATE KEY " + secret, "policy": "a\nb\n"}).desired.Settings
	site.site.Disagreements = []siteconfig.Disagreement{{Key: "backupKeep", Values: map[string]string{"a": "7", "b": "9"}}}
	got := printed(t, site.compare(t, file+"backupKeep: 7\nworkers: {job: 2}\n", map[string]string{"key": secret + "x", "ca": "b", "policy": "a\nc\n"}))
	for _, want := range []string{
		"    -b\n    +c\n", "backupS3: the content of secrets/backupS3.secretKeyFile differs\n", "workers.job: change from unset to 2\n",
		"backupKeep: change from 7 on a, 9 on b to 7", "restart one at a time for auditPolicy, workers.", "not at their defaults: snapshotKeep\n",
	} {
		if !strings.Contains(got, want) || strings.Contains(got, secret) {
			t.Errorf("got\n%s\nwant %q and no secret", got, want)
		}
	}
	if got := printed(t, site.compare(t, "backupDirectory: {peer: a, path: /mnt}\n", nil)); !strings.Contains(got, `backupS3.bucket: change from "b" to unset`) {
		t.Errorf("got\n%s\nwant the destination that is replaced", got)
	}
}

func TestCheck_ReportsEveryRefusalWithItsLine(t *testing.T) {
	site := &fakeSite{refusal: &hostapi.StatusError{Code: http.StatusServiceUnavailable, Message: "featureGates: no gate A"}}
	plan := site.compare(t, "backupKeep: 3\nfeatureGates: {A: true}\nfencing: {}\n", nil)
	plan.steps = []sections.Step{{Key: "fencing", Check: func(context.Context) error { return errors.New("no watchdog") }}}
	err := Retry(t.Context(), io.Discard, func() error { return plan.Check(t.Context()) })
	if want := "site.yaml:2: featureGates: no gate A\nsite.yaml:3: fencing: no watchdog"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestApply_WaitsForThePeers(t *testing.T) {
	type peers = []siteconfig.PeerProgress
	restarting := poll{peers: peers{{Name: "b", Restarting: true}}}
	failure := func(at int64) poll {
		return poll{peers: allApplied.peers, failure: &siteconfig.Failure{Generation: at, Keys: []string{"auditWebhook"}, Peer: "b", Reason: "it hangs"}}
	}
	for name, c := range map[string]struct {
		polls           []poll
		wantErr         string
		wantUnreachable []string
	}{
		"a restart":          {polls: []poll{{peers: peers{{Name: "b", Reachable: true}}}, restarting, allApplied}},
		"an outage":          {polls: []poll{{err: peer.ErrNotRunning}, {err: errors.New("no leader")}, allApplied}},
		"a lost peer":        {polls: []poll{{peers: peers{allApplied.peers[0], {Name: "c"}}}}, wantUnreachable: []string{"c"}},
		"an earlier failure": {polls: []poll{failure(generation)}},
		"taken back":         {polls: []poll{restarting, failure(generation + 1)}, wantErr: "auditWebhook was taken back, because the peer b did not serve with it: it hangs"},
	} {
		site, ranStep := &fakeSite{polls: c.polls}, false
		plan := site.compare(t, "backupKeep: 7\n", nil) // The file has no difference, as after an interrupted run.
		plan.steps = []sections.Step{{Run: func(context.Context, io.Writer) error { ranStep = true; return nil }}}
		outcome, err := plan.Apply(t.Context(), io.Discard)
		if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) || ranStep != (err == nil) ||
			site.answers != len(c.polls) || !slices.Equal(outcome.UnreachablePeers, c.wantUnreachable) {
			t.Errorf("%s: got %+v, %v, %d polls and step=%t, want %+v", name, outcome, err, site.answers, ranStep, c)
		}
	}
}

func TestApply_SaysWhatItWaitedForWhenInterrupted(t *testing.T) {
	site := &fakeSite{polls: []poll{{peers: []siteconfig.PeerProgress{{Name: "b", Reachable: true, Problem: "its disk is full"}}}}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := awaitPeers(ctx, site, generation, io.Discard); err == nil || !strings.Contains(err.Error(), "b (its disk is full)") {
		t.Errorf("got %v, want the peer and its problem", err)
	}
}

func TestApply_WaitsUntilEveryReadyNodeHasAnswered(t *testing.T) {
	type progress = nodesettings.Progress
	const file, delay = "nodes: {settings: {maxPods: 200}}", 40 * time.Second
	refused := progress{Failed: []nodesettings.NodeRefusal{{Node: "a", Refusal: nodesettings.Refusal{Keys: []string{"maxPods"}, Reason: "too many"}}}}
	pending := func(nodes ...string) progress { return progress{Pending: nodes} }
	for name, c := range map[string]struct {
		text string
		// states follow each other at intervals of delay.
		states         []progress
		wantTime       time.Duration
		wantErr        string
		wantUnverified bool
	}{
		"a file without nodes":  {text: "backupKeep: 3", states: []progress{refused}},
		"a node that was off":   {text: file, states: []progress{{Offline: []string{"a"}}}},
		"steady progress":       {text: file, states: []progress{pending("a", "b", "c", "d"), pending("a", "b", "c"), pending("a", "b"), pending("a"), {}}, wantTime: 4 * delay},
		"an interrupted run":    {text: "nodes: {}", states: []progress{pending("a"), {}}, wantTime: delay},
		"a late refusal":        {text: file, states: []progress{pending("a"), refused}, wantTime: delay, wantErr: "too many"},
		"a silent node":         {text: file, states: []progress{pending("old")}, wantTime: nodePatience, wantErr: "old", wantUnverified: true},
		"a node that goes down": {text: file, states: []progress{pending("lost"), {Offline: []string{"lost"}}}, wantTime: nodePatience, wantErr: "lost", wantUnverified: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			site := &fakeSite{polls: []poll{allApplied}, nodes: func() progress { return c.states[min(int(time.Since(began)/delay), len(c.states)-1)] }}
			_, err := site.compare(t, c.text, nil).Apply(t.Context(), io.Discard)
			if took := time.Since(began).Truncate(time.Second); took != c.wantTime || (err == nil) != (c.wantErr == "") ||
				!strings.Contains(fmt.Sprint(err), c.wantErr) || errors.Is(err, sections.ErrUnverified) != c.wantUnverified {
				t.Errorf("%s: got %v after %v, want %+v", name, err, took, c)
			}
		})
	}
}

func TestCheck_NotesABackupDirectoryThatCannotBeUsed(t *testing.T) {
	for text, want := range map[string]bool{"backupDirectory: {peer: a, path: /mnt/b}": true, "backupDirectory: {}": false, "backupKeep: 3": false} {
		plan := (&fakeSite{directoryProblem: "it is read-only"}).compare(t, text, nil)
		if err := plan.Check(t.Context()); err != nil || strings.Contains(printed(t, plan), "it is read-only") != want {
			t.Errorf("%s: got %v and the notes %q, want the problem: %t", text, err, plan.Notes, want)
		}
	}
}

func TestApply_StopsAtAFailedStepOnly(t *testing.T) {
	plan := (&fakeSite{polls: []poll{allApplied}}).compare(t, "format: 1\n", nil)
	failed, ran := errors.New("failed"), 0
	for _, result := range []error{sections.ErrUnverified, failed, nil} {
		plan.steps = append(plan.steps, sections.Step{Run: func(context.Context, io.Writer) error { ran++; return result }})
	}
	if _, err := plan.Apply(t.Context(), io.Discard); !errors.Is(err, failed) || errors.Is(err, sections.ErrUnverified) || ran != 2 {
		t.Errorf("got %v after %d steps, want the failure of the second", err, ran)
	}
}
