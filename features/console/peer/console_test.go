package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var overview = consoleapi.Query{View: consoleapi.ViewOverview}

func TestAnswer_MemberSeesExactlyWhatTheyMayList(t *testing.T) {
	property.Check(t, 50, func(t *rapid.T) {
		teams := []string{"red", "blue"}
		site := newSite("host9", "hunter2")
		site.warn(health.NodeNotReady, "hunter2")
		site.status.Ready = rapid.Bool().Draw(t, "ready")
		granted := func(grant string) bool {
			site.grants[grant] = rapid.Bool().Draw(t, grant)
			return site.grants[grant]
		}
		want := map[string]bool{"host9": false, "hunter2": false}
		for _, team := range teams {
			site.addTeam(t, team, rapid.Int32Range(0, 1).Draw(t, "ready pods"))
			deployments, pods, events := granted("list "+team+" deployments"), granted("list "+team+" pods"), granted("list "+team+" events")
			want[team+"-deployments"] = deployments
			want[team+"-pods"] = pods && (deployments || events)
			want[team+"-events"] = events && (deployments || pods)
			want[team+"-why"] = granted("get "+team+" deployments") && deployments
			want[team+"-persistentvolumeclaims"] = granted("list " + team + " persistentvolumeclaims")
		}
		console, seen := site.serve(), ""
		console.parts.why.firstWait, console.parts.history.firstWait = time.Minute, time.Minute
		for _, q := range slices.Concat(allViews("host9", "red"), allViews("host9", "blue")) {
			ask(t, console, "viewer", q) // This fills the shared parts with what only the viewer may see.
			seen += encode(t, ask(t, console, "ann", q))
		}
		for text, wanted := range want {
			if got := strings.Contains(seen, text); got != wanted {
				t.Fatalf("the member sees %q: got %t, want %t", text, got, wanted)
			}
		}
	})
}

func TestAnswer_ForeignNamespaceLooksLikeAMissingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		site.addTeam(t, "red", 0)
		console := site.serve()
		for i, q := range allViews("host1", "red") {
			foreign, missing := ask(t, console, "ann", q), ask(t, console, "ann", allViews("host1", "none")[i])
			foreign.Version, missing.Version = "", ""
			if got, want := encode(t, foreign), strings.ReplaceAll(encode(t, missing), "namespace none", "namespace red"); got != want || len(foreign.Denied) == 0 {
				t.Errorf("got %s, want %s with a missing right", got, want)
			}
		}
	})
}

func TestAnswer_RedactsQuotesForAViewer(t *testing.T) {
	for name, secretsErr := range map[string]error{redactedMarker: nil, omittedText: errors.New("the KMS is down")} {
		synctest.Test(t, func(t *testing.T) {
			site := newSite("host1", "it said correct-horse-battery")
			site.secrets, site.secretsErr = []string{"correct-horse-battery"}, secretsErr
			site.addTeam(t, "red", 1)
			site.warn(health.NodeNotReady, site.quote)
			console := site.serve()
			for _, q := range allViews("host1", "red") {
				wantContains(t, encode(t, ask(t, console, "viewer", q)), map[string]bool{"correct-horse": false, name: true, `"canReadLogs":true`: false})
			}
		})
	}
}

const redactedMarker = "it said [REDACTED]"

func TestAnswer_RedactsASecretThatIsNewerThanTheRedactor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "old text")
		console := site.serve()
		ask(t, console, "viewer", overview)
		site.secrets, site.quote = []string{"correct-horse-battery"}, "it said correct-horse-battery"
		nextPoll()
		wantContains(t, encode(t, ask(t, console, "viewer", overview)), map[string]bool{redactedMarker: true})
	})
}

func TestAnswer_FollowsChangesAndRevokedRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		site.addTeam(t, "red", 1)
		site.grants["list red deployments"] = true
		console, q := site.serve(), consoleapi.Query{View: consoleapi.ViewWorkloads}
		first := ask(t, console, "ann", q)
		q.Known = first.Version
		nextPoll()
		if got := ask(t, console, "ann", q); first.Summary.Verdict != consoleapi.LevelOK || !got.Unchanged || got.Workloads != nil {
			t.Errorf("got %+v and then %+v, want a good verdict and then no data", first, got)
		}
		site.putDeployment(t, "red", "web", 0)
		nextPoll()
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{`"verdict":"critical"`: true, "Deployment red/web is unavailable": true})
		clear(site.grants)
		nextPoll()
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{`"verdict":"unknown"`: true, "web": false})
	})
}

func TestAnswer_VerdictIsGoodOnlyIfEverythingWasChecked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testSite, *Sources)
		want   consoleapi.Level
	}{
		"well":           {func(*testSite, *Sources) {}, consoleapi.LevelOK},
		"not ready":      {func(s *testSite, _ *Sources) { s.status.Ready = false }, consoleapi.LevelUnknown},
		"a failed check": {func(s *testSite, _ *Sources) { s.warn(health.StatusIncomplete, "x") }, consoleapi.LevelUnknown},
		"no quorum":      {func(s *testSite, _ *Sources) { s.warn(health.QuorumLost, "x") }, consoleapi.LevelCritical},
		"a workload":     {func(s *testSite, _ *Sources) { s.putDeployment(t, "red", "web", 0) }, consoleapi.LevelWarning},
		"a full PVC":     {func(s *testSite, _ *Sources) { s.usage.Volumes[0].UsedBytes = 95 }, consoleapi.LevelWarning},
		"a lost node":    {func(s *testSite, _ *Sources) { s.nodes[0].Status.Conditions = nil }, consoleapi.LevelWarning},
		"no usage":       {func(_ *testSite, s *Sources) { s.Usage = brokenUsage{} }, consoleapi.LevelUnknown},
	} {
		synctest.Test(t, func(t *testing.T) {
			site := newSite("host1", "")
			site.addTeam(t, "red", 1)
			sources := site.sources()
			c.change(site, &sources)
			console := site.serve()
			console.parts = newServer(sources).parts
			if got := ask(t, console, "viewer", overview).Summary.Verdict; got != c.want {
				t.Errorf("%s: got the verdict %s, want %s", name, got, c.want)
			}
		})
	}
}

type brokenUsage struct{ usage.Source }

func (brokenUsage) Latest(context.Context) (usage.Snapshot, error) {
	return usage.Snapshot{}, errors.New("broken")
}

func TestAnswer_ReadsACostlyPartOnlyForItsViewAndSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		console := site.serve()
		ask(t, console, "viewer", overview)
		if got := site.trashCalls.Load(); got != 0 {
			t.Errorf("the overview read the trash %d times, want 0", got)
		}
		for range 10 {
			for range 3 {
				ask(t, console, "viewer", consoleapi.Query{View: consoleapi.ViewVolumes})
			}
			nextPoll()
		}
		if got := site.trashCalls.Load(); got != 2 {
			t.Errorf("three viewers read the trash %d times in ten seconds, want 2", got)
		}
	})
}

func TestMemo_DoesNotReturnAnOutdatedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m memo[none, time.Time]
		var took time.Duration
		single(&m, live, func(context.Context) (time.Time, error) {
			time.Sleep(took)
			return time.Now(), nil
		})
		check(t, m.get(t.Context(), none{}).err)
		took = 5 * time.Second
		time.Sleep(time.Minute)
		if got := m.get(t.Context(), none{}); !errors.Is(got.err, errPending) {
			t.Errorf("got %+v, want errPending", got)
		}
		time.Sleep(took)
		check(t, m.get(t.Context(), none{}).err)
	})
}

func TestKeepWorst_KeepsProblemsAndOrder(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		levels := rapid.SliceOf(rapid.SampledFrom([]consoleapi.Level{consoleapi.LevelOK, consoleapi.LevelWarning})).Draw(t, "levels")
		limit := rapid.IntRange(0, 10).Draw(t, "limit")
		var items []int
		for i := range levels {
			items = append(items, i)
		}
		problems := func(items []int) int {
			return len(slices.DeleteFunc(slices.Clone(items), func(i int) bool { return !isProblem(levels[i]) }))
		}
		kept, more := keepWorst(items, limit, func(i int) consoleapi.Level { return levels[i] })
		if len(kept) != min(limit, len(items)) || len(kept)+more != len(items) || !slices.IsSorted(kept) || problems(kept) != min(limit, problems(items)) {
			t.Fatalf("got %v and %d more", kept, more)
		}
	})
}

func TestAnswer_SaysSinceWhenItIsOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		console := site.serve()
		wantContains(t, encode(t, ask(t, console, "viewer", overview)), map[string]bool{"outdated": false})
		site.warn(health.PeerAddressMissing, "It comes first.")
		site.status.Leader, site.status.Health = "", append(site.status.Health, health.Warning{Code: health.QuorumLost, Since: time.Unix(60, 0)})
		nextPoll()
		for name, message := range map[string]string{"viewer": "The peers have no quorum", "ann": "The control plane is not serving"} {
			wantContains(t, encode(t, ask(t, console, name, overview)), map[string]bool{`"outdated":{"since":"1970-01-01T00:01:00Z","message":"` + message: true})
		}
	})
}

func TestAnswer_EveryViewNamesAnUnwellWorkload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		site.addTeam(t, "red", 0)
		console := site.serve()
		for _, q := range allViews("host1", "red") {
			wantContains(t, encode(t, ask(t, console, "viewer", q)), map[string]bool{"No problems": false, "Deployment red/red-deployments is unavailable": true})
		}
	})
}

func TestAnswer_ExplainsADeletedPodOnlyForItsOwnNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		site.addTeam(t, "red", 1)
		site.grants["list red pods"], site.grants["get red pods"] = true, true
		sources, console := site.sources(), site.serve()
		sources.MemberWhy = func(context.Context, peer.WhyQuery) (peer.Why, error) {
			return peer.Why{Explanation: []string{fmt.Sprintf("%d pods in %s", len(site.pods), site.namespaces[0].UID)}}, nil
		}
		console.parts = newServer(sources).parts
		q := consoleapi.Query{View: consoleapi.ViewWorkload, Namespace: "red", Kind: "Pod", Name: "red-pods"}
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{"1 pods in /red": true, "absent": false})
		site.pods = nil
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{"0 pods in /red": true, "absent": true})
		site.namespaces[0].UID = "another"
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{"0 pods in another": true})

		console.parts.pods = func(string, labels.Selector) ([]*podtable.Row, error) { return nil, errNotSynced }
		wantContains(t, encode(t, ask(t, console, "ann", q)), map[string]bool{"absent": false, "Cannot read the pods": true})
	})
}

func TestAnswer_BoundsWhatOneUserCanStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newSite("host1", "")
		sources, console := site.sources(), site.serve()
		var started atomic.Int64
		sources.Why = func(ctx context.Context, _ peer.WhyQuery) (peer.Why, error) {
			started.Add(1)
			<-ctx.Done()
			return peer.Why{}, ctx.Err()
		}
		console.parts = newServer(sources).parts
		for _, q := range allViews("host1", "red") {
			ask(t, console, "ann", q)
		}
		if p := console.parts; len(p.claims.entries)+len(p.controllers.entries)+len(p.history.entries) > 0 {
			t.Error("a user without rights made the peer read PVCs, workloads or the timeline")
		}
		for i := range 20 {
			ask(t, console, "viewer", consoleapi.Query{View: consoleapi.ViewWorkload, Namespace: "red", Kind: "Pod", Name: fmt.Sprint("pod", i)})
		}
		if got := started.Load(); got != 4 {
			t.Errorf("got %d explanations at a time, want 4", got)
		}
		time.Sleep(computeTimeout)
	})
}
