package upgrade

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
)

var members = []Member{
	{Host: Host{Role: Node, Name: "d"}, Addresses: []string{"4"}}, {Host: Host{Role: Node, Name: "a"}, Addresses: []string{"1"}},
	{Host: Host{Role: Peer, Name: "a"}, Addresses: []string{"1"}, Leader: true}, {Host: Host{Role: Peer, Name: "b"}, Addresses: []string{"2"}}, {Host: Host{Role: Peer, Name: "c"}, Addresses: []string{"3"}},
}

func mustPlan(t *testing.T, q Request) Plan {
	t.Helper()
	p, err := newPlan("id", q, members, &supply.Catalog{Packages: 1, Items: map[string]supply.Item{"": {Name: "controld_2_amd64", Control: "Package: controld\n"}}})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// fakeHosts simulates hosts that execute their upgrade tasks.
type fakeHosts struct {
	versions map[string]string
	reports  map[string]upkeepapi.Report
	actions  []string
}

func newFakeHosts() *fakeHosts {
	s := &fakeHosts{versions: map[string]string{}, reports: map[string]upkeepapi.Report{}}
	for _, m := range members {
		s.versions[m.String()], s.reports[m.String()] = "1", upkeepapi.Report{Installed: upkeepapi.Versions{}}
	}
	return s
}

func (s *fakeHosts) runTask(p Plan, h Host, fails bool) {
	o, name := p.OrderFor(h.Role, h.Name), h.String()
	if o == nil || s.reports[name].Order == o.ID {
		return
	}
	r, to := upkeepapi.Report{Installed: upkeepapi.Versions{}, Order: o.ID}, o.Packages[h.Role.daemonName()]
	if o.System {
		to = "2"
	}
	if s.versions[name] != to {
		r.Before = upkeepapi.Versions{h.Role.daemonName(): s.versions[name]}
	}
	if o.Act != upkeepapi.Preflight {
		s.actions = append(s.actions, fmt.Sprint(o.Act, " ", h))
	}
	if fails {
		r.Failed = "it does not start"
	} else if o.Act == upkeepapi.Install {
		s.versions[name] = to
	}
	s.reports[name] = r
}

func (s *fakeHosts) runPlanToEnd(p Plan, broken string) Plan {
	for i := 0; p.Runs() && i < 100; i++ {
		for _, m := range members {
			s.runTask(p, m.Host, m.String() == broken && p.Stage == Install && !p.Back)
		}
		p, _ = Next(p, Observation{Reports: s.reports, Well: time.Minute})
	}
	return p
}

func TestPlan_HostOrder(t *testing.T) {
	for want, q := range map[string]Request{
		"install peer b, install peer c, install peer a, install node a, install node d":              {},
		"install peer b, reboot peer b, install peer c, reboot peer c, install node a, reboot node a": {System: true, Reboot: true, Drain: true, Skip: []string{"d"}},
		"install peer b, install peer c, install node d":                                              {System: true, Skip: []string{"a"}},
		"": {Check: true},
	} {
		s := newFakeHosts()
		if p := s.runPlanToEnd(mustPlan(t, q), ""); p.Stage != Done || strings.Join(s.actions, ", ") != want {
			t.Errorf("%+v: got stage %s after %v, want done after %s", q, p.Stage, s.actions, want)
		}
	}
}

func TestPlan_RollbackAfterFailure(t *testing.T) {
	s := newFakeHosts()
	p := s.runPlanToEnd(mustPlan(t, Request{}), "node a")
	if !p.Open() || p.Runs() || s.versions["node d"] != "1" || s.versions["peer a"] != "2" || !strings.Contains(p.Stopped[0], "node a: it does not start") {
		t.Fatalf("got plan %+v and versions %v, want a stop at node a", p, s.versions)
	}
	s.actions = nil
	p, err := Command(p, "back")
	if p = s.runPlanToEnd(p, ""); err != nil || p.Open() || strings.Join(s.actions, ", ") != "install node a, install peer a, install peer c, install peer b" {
		t.Errorf("got %v, %+v after %v, want a finished rollback in reverse order", err, p, s.actions)
	}
	if _, err := Command(p, "back"); err == nil {
		t.Error("a second rollback succeeded, want an error")
	}
}

// Hosts report late or fail, peers become unhealthy, and the operator issues random commands. At most one host may act
// at a time, and a rollback must restore all hosts.
func TestPlan_InvariantsUnderRandomEvents(t *testing.T) {
	for seed := range uint64(2000) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newFakeHosts()
		p := mustPlan(t, Request{Drain: r.IntN(2) == 0})
		for range r.IntN(120) {
			was := p
			switch seen := (Observation{Reports: s.reports, Well: time.Minute, Snapshot: "taken"}); r.IntN(12) {
			case 0:
				p, _ = Command(p, []string{"pause", "resume", "resume", "resume", "back", "cancel"}[r.IntN(6)])
			case 1:
				seen.Peers, seen.Staying = []string{"peer c does not answer"}, []string{"a pod"}
				if p, _ = Next(p, seen); p.Runs() && p.Back == was.Back && (was.Stage == Settle || was.Stage == Drain) && p.Stage != was.Stage {
					t.Fatalf("seed %d: the plan left stage %s while a peer was unhealthy", seed, was.Stage)
				}
			case 2, 3, 4, 5:
				p, _ = Next(p, seen)
			default:
				s.runTask(p, members[r.IntN(len(members))].Host, p.Stage == Install && !p.Back && r.IntN(10) == 0)
			}
			acting := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { o := p.OrderFor(m.Role, m.Name); return o == nil || o.Act == upkeepapi.Preflight })
			if len(acting) > 1 || len(acting) == 1 && p.Snapshot == "" {
				t.Fatalf("seed %d: got active hosts %v in %+v, want at most one, after the snapshot", seed, acting, p)
			}
			if h, _ := was.Current(); was.Runs() && was.Stage == Install && (p.At != was.At || p.Back != was.Back) && s.reports[h.String()].Order != was.taskID() {
				t.Fatalf("seed %d: the plan moved on while %s was installing", seed, h)
			}
		}
		if p.Back && !p.Open() && len(p.Notes) > 0 {
			continue // the rollback was cancelled
		}
		p, _ = Command(p, "back")
		if p = s.runPlanToEnd(p, ""); p.Open() {
			t.Fatalf("seed %d: got %+v, want a finished rollback", seed, p)
		}
		for host, v := range s.versions {
			if v != "1" {
				t.Fatalf("seed %d: %s has version %s after %v, want 1: %+v", seed, host, v, s.actions, p)
			}
		}
	}
}

func TestPlan_StopsOnUnresponsiveHost(t *testing.T) {
	s := newFakeHosts()
	p := mustPlan(t, Request{})
	p.Stage = Install
	if next, waits := Next(p, Observation{Reports: s.reports}); !next.Runs() || len(waits) != 1 {
		t.Errorf("got %+v, %v, want a running plan that waits for one host", next, waits)
	}
	if next, _ := Next(p, Observation{Reports: s.reports, Waited: time.Hour}); next.Runs() || !strings.Contains(next.Stopped[1], "peer b has not reported the result") {
		t.Errorf("after an hour: got %+v, want a stopped plan", next)
	}
}

func TestPlan_StopsAfterRestore(t *testing.T) {
	s, p := newFakeHosts(), mustPlan(t, Request{})
	p.Stage, p.Cluster = Snapshot, 1
	if p = s.runPlanToEnd(p.stopIfRestored(2), ""); !p.Open() || len(s.actions) > 0 {
		t.Errorf("got %+v after %v, want an open plan and no actions", p, s.actions)
	}
}

func TestRollback_RefusedAfterRestoreOfPreUpgradeSnapshot(t *testing.T) {
	p := mustPlan(t, Request{})
	p.Stage, p.Cluster = Snapshot, 1
	if _, err := Command(p.stopIfRestored(1), "back"); err != nil {
		t.Errorf("without a restore: got %v, want no error", err)
	}
	if _, err := Command(p.stopIfRestored(2), "back"); err == nil || !strings.Contains(err.Error(), "does not record which hosts") {
		t.Errorf("after a restore: got %v, want a refusal because the upgraded hosts are unknown", err)
	}
}

func TestRollback_IgnoresSkippedNode(t *testing.T) {
	s := newFakeHosts()
	p := s.runPlanToEnd(mustPlan(t, Request{Drain: true}), "node d")
	p.Skip, s.actions = []string{"d"}, nil
	p, _ = Command(p, "back")
	if p = s.runPlanToEnd(p, ""); p.Open() || len(s.actions) != 4 || s.versions["peer b"] != "1" {
		t.Errorf("got %+v after %v, want the four other hosts rolled back", p, s.actions)
	}
}

func TestPreflight_BlockingProblems(t *testing.T) {
	to := version.MustParseGeneric("1.39.0")
	owned := []metav1.OwnerReference{{Kind: "ReplicaSet", Controller: new(true)}}
	pod := func(name, node string, owners []metav1.OwnerReference) *v1.Pod {
		return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: name, Labels: map[string]string{"app": name}, OwnerReferences: owners}, Spec: v1.PodSpec{NodeName: node}}
	}
	budget := func(app string, allowed int32) policyv1.PodDisruptionBudget {
		return policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: app}, Status: policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
			Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}
	}
	undrainable, warnings := checkDrain([]*v1.Pod{pod("bare", "a", nil), pod("db", "a", owned), pod("web", "a", owned), pod("far", "skipped", nil)},
		[]policyv1.PodDisruptionBudget{budget("db", 0), budget("web", 1), budget("far", 0)}, func(node string) bool { return node == "a" })
	if !slices.EqualFunc(warnings, []string{"budget n/db allows no eviction now (it needs minAvailable or maxUnavailable)"}, strings.Contains) {
		t.Errorf("got warnings %q, want one about budget n/db", warnings)
	}
	got := slices.Concat(
		checkSkew(Plan{Request: Request{To: "5"}}, to, []Member{{Host: Host{Role: Peer, Name: "a"}, Kubernetes: "v1.38.1+tripod.0.1.0-9"}, {Host: Host{Role: Peer, Name: "b"}, Kubernetes: "v1.37.2"},
			{Host: Host{Role: Node, Name: "c"}, Kubernetes: "v1.36.0"}, {Host: Host{Role: Node, Name: "d"}, Kubernetes: "v1.35.0"}, {Host: Host{Role: Node, Name: "e"}, Kubernetes: "v1.39.0", Package: "10"}}),
		undrainable).Strings()
	if !slices.EqualFunc(got, []string{"peer b runs", "node d runs", "node e has 10", "pod n/bare"}, strings.Contains) {
		t.Errorf("got:\n%s", strings.Join(got, "\n"))
	}
}

func TestPlan_SizeLimitWithThousandsOfHosts(t *testing.T) {
	for kinds, want := range map[int]string{20: "", 5000: "differ too much"} {
		p, reports := Plan{ID: "id", Request: Request{System: true}, Stage: Preflight}, map[string]upkeepapi.Report{}
		for i := range 5000 {
			h, before := Host{Role: Node, Name: fmt.Sprintf("node-%04d.rack-12.site.example", i)}, upkeepapi.Versions{}
			for n := range 60 {
				before[fmt.Sprint("libsomething", n)] = fmt.Sprint("1:2.3.4-5+deb12u", i%kinds)
			}
			p.Hosts = append(p.Hosts, h)
			reports[h.String()] = upkeepapi.Report{Installed: upkeepapi.Versions{}, Order: p.taskID(), Before: before, OneWay: []string{"linux-image-6.1.0-40-amd64"}}
		}
		seen := Observation{Reports: reports}
		if want != "" { // the size error must survive the truncation of many other problems
			seen.Obstacles = slices.Repeat([]string{"a pod has no owner"}, 2*maxListedProblems)
		}
		p, _ = Next(p, seen)
		asked, got := CompactProgress{p, []string{"a host"}}, CompactProgress{}
		if b, err := json.Marshal(asked); err != nil || len(b) > maxStoredPlanBytes || json.Unmarshal(b, &got) != nil || !reflect.DeepEqual(got, asked) {
			t.Errorf("%d package sets: the response has %d bytes or does not round-trip: %v", kinds, len(b), err)
		}
		if b, err := json.Marshal(Progress(got)); err != nil || strings.Contains(string(b), `"befores"`) {
			t.Errorf("%d package sets: the command's output uses the compact format: %v", kinds, err)
		}
		b, err := json.Marshal(p.storedPlan())
		var back storedPlan
		if err != nil || len(b) > maxStoredPlanBytes || json.Unmarshal(b, &back) != nil || !reflect.DeepEqual(back.plan(), p) {
			t.Errorf("%d package sets: the stored plan has %d bytes or does not round-trip: %v", kinds, len(b), err)
		}
		if p.Runs() != (want == "") || !strings.Contains(fmt.Sprint(p.Stopped), want) || p.Runs() && len(p.Hosts[4999].Before) != 60 {
			t.Errorf("%d package sets: got stage %s, stopped by %q, want stopped by %q", kinds, p.Stage, p.Stopped, want)
		}
	}
}

func TestRollbackPlan_NotesMappedVolumesOnlyFor020(t *testing.T) {
	for version, want := range map[string]bool{lastReleaseWithoutSiteSettings: true, "0.3.0": false} {
		p := Plan{Stage: Install, Hosts: []Host{{Name: "a", Before: map[string]string{"noded": version}}}}.rollbackPlan()
		if got := slices.Contains(p.Notes, mappedVolumesNote); got != want {
			t.Errorf("%s: got the notes %q, want the one about volumes: %v", version, p.Notes, want)
		}
	}
}
