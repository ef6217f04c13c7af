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

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/upkeep"
)

var members = []Member{
	{Host: Host{Role: Node, Name: "d"}, Addresses: []string{"4"}}, {Host: Host{Role: Node, Name: "a"}, Addresses: []string{"1"}},
	{Host: Host{Role: Peer, Name: "a"}, Addresses: []string{"1"}, Leader: true}, {Host: Host{Role: Peer, Name: "b"}, Addresses: []string{"2"}}, {Host: Host{Role: Peer, Name: "c"}, Addresses: []string{"3"}},
}

func begun(t *testing.T, q Request) Plan {
	t.Helper()
	p, err := begin("id", q, members, &supply.Catalog{Packages: 1, Items: map[string]supply.Item{"": {Name: "controld_2_amd64", Control: "Package: controld\n"}}})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// site is hosts that do as they are ordered.
type site struct {
	has     map[string]string
	reports map[string]upkeep.Report
	acts    []string
}

func newSite() *site {
	s := &site{has: map[string]string{}, reports: map[string]upkeep.Report{}}
	for _, m := range members {
		s.has[m.String()], s.reports[m.String()] = "1", upkeep.Report{Installed: upkeep.Versions{}}
	}
	return s
}

func (s *site) obey(p Plan, h Host, fails bool) {
	o, name := p.OrderFor(h.Role, h.Name), h.String()
	if o == nil || s.reports[name].Order == o.ID {
		return
	}
	r, to := upkeep.Report{Installed: upkeep.Versions{}, Order: o.ID}, o.Packages[h.Role.daemon()]
	if o.System {
		to = "2"
	}
	if s.has[name] != to {
		r.Before = upkeep.Versions{h.Role.daemon(): s.has[name]}
	}
	if o.Act != upkeep.Look {
		s.acts = append(s.acts, fmt.Sprint(o.Act, " ", h))
	}
	if fails {
		r.Failed = "it does not start"
	} else if o.Act == upkeep.Install {
		s.has[name] = to
	}
	s.reports[name] = r
}

func (s *site) finish(p Plan, broken string) Plan {
	for i := 0; p.Runs() && i < 100; i++ {
		for _, m := range members {
			s.obey(p, m.Host, m.String() == broken && p.Stage == Install && !p.Back)
		}
		p, _ = Next(p, Seen{Reports: s.reports, Well: time.Minute})
	}
	return p
}

func TestTheOrderOfHosts(t *testing.T) {
	for want, q := range map[string]Request{
		"install peer b, install peer c, install peer a, install node a, install node d":              {},
		"install peer b, reboot peer b, install peer c, reboot peer c, install node a, reboot node a": {System: true, Reboot: true, Drain: true, Skip: []string{"d"}},
		"install peer b, install peer c, install node d":                                              {System: true, Skip: []string{"a"}},
		"": {Check: true},
	} {
		s := newSite()
		if p := s.finish(begun(t, q), ""); p.Stage != Done || strings.Join(s.acts, ", ") != want {
			t.Errorf("%+v: %s after %v", q, p.Stage, s.acts)
		}
	}
}

func TestATroubleStopsItAndBackReturns(t *testing.T) {
	s := newSite()
	p := s.finish(begun(t, Request{}), "node a")
	if !p.Open() || p.Runs() || s.has["node d"] != "1" || s.has["peer a"] != "2" || !strings.Contains(p.Stopped[0], "node a: it does not start") {
		t.Fatalf("%+v, %v", p, s.has)
	}
	s.acts = nil
	p, err := Command(p, "back")
	if p = s.finish(p, ""); err != nil || p.Open() || strings.Join(s.acts, ", ") != "install node a, install peer a, install peer c, install peer b" {
		t.Errorf("%v: %+v after %v", err, p, s.acts)
	}
	if _, err := Command(p, "back"); err == nil {
		t.Error("it goes back twice")
	}
}

// Hosts answer late or fail, the cluster is unwell at times, and the operator says anything at any time.
func TestWhateverHappensOneHostActsAtATimeAndBackRestoresAll(t *testing.T) {
	for seed := range uint64(2000) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newSite()
		p := begun(t, Request{Drain: r.IntN(2) == 0})
		for range r.IntN(120) {
			was := p
			switch seen := (Seen{Reports: s.reports, Well: time.Minute, Snapshot: "taken"}); r.IntN(12) {
			case 0:
				p, _ = Command(p, []string{"pause", "resume", "resume", "resume", "back", "cancel"}[r.IntN(6)])
			case 1:
				seen.Peers, seen.Staying = []string{"peer c does not answer"}, []string{"a pod"}
				if p, _ = Next(p, seen); p.Runs() && p.Back == was.Back && (was.Stage == Settle || was.Stage == Drain) && p.Stage != was.Stage {
					t.Fatalf("seed %d: it goes on from %s", seed, was.Stage)
				}
			case 2, 3, 4, 5:
				p, _ = Next(p, seen)
			default:
				s.obey(p, members[r.IntN(len(members))].Host, p.Stage == Install && !p.Back && r.IntN(10) == 0)
			}
			acting := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { o := p.OrderFor(m.Role, m.Name); return o == nil || o.Act == upkeep.Look })
			if len(acting) > 1 || len(acting) == 1 && p.Snapshot == "" {
				t.Fatalf("seed %d: %v act in %+v", seed, acting, p)
			}
			if h, _ := was.Current(); was.Runs() && was.Stage == Install && (p.At != was.At || p.Back != was.Back) && s.reports[h.String()].Order != was.orderID() {
				t.Fatalf("seed %d: %s is left in the middle", seed, h)
			}
		}
		if p.Back && !p.Open() && len(p.Notes) > 0 {
			continue // the way back was cancelled
		}
		p, _ = Command(p, "back")
		if p = s.finish(p, ""); p.Open() {
			t.Fatalf("seed %d: %+v", seed, p)
		}
		for host, v := range s.has {
			if v != "1" {
				t.Fatalf("seed %d: %s has %s after %v: %+v", seed, host, v, s.acts, p)
			}
		}
	}
}

func TestAHostThatNeverAnswersStopsIt(t *testing.T) {
	s := newSite()
	p := begun(t, Request{})
	p.Stage = Install
	if next, waits := Next(p, Seen{Reports: s.reports}); !next.Runs() || len(waits) != 1 {
		t.Errorf("at once: %+v, %v", next, waits)
	}
	if next, _ := Next(p, Seen{Reports: s.reports, Waited: time.Hour}); next.Runs() || !strings.Contains(next.Stopped[1], "peer b has not answered") {
		t.Errorf("after an hour: %+v", next)
	}
}

func TestARestoredClusterDoesNotGoOnUnasked(t *testing.T) {
	s, p := newSite(), begun(t, Request{})
	p.Stage, p.Cluster = Snapshot, 1
	if p = s.finish(p.in(2), ""); !p.Open() || len(s.acts) > 0 {
		t.Errorf("%+v after %v", p, s.acts)
	}
}

func TestTheWayBackPassesANodeThatIsSkipped(t *testing.T) {
	s := newSite()
	p := s.finish(begun(t, Request{Drain: true}), "node d")
	p.Skip, s.acts = []string{"d"}, nil
	p, _ = Command(p, "back")
	if p = s.finish(p, ""); p.Open() || len(s.acts) != 4 || s.has["peer b"] != "1" {
		t.Errorf("%+v after %v", p, s.acts)
	}
}

func TestWhatWouldStopIt(t *testing.T) {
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
	if !slices.EqualFunc(warnings, []string{"budget n/db"}, strings.Contains) {
		t.Errorf("got warnings %q, want one about budget n/db", warnings)
	}
	got := slices.Concat(
		skew(Plan{Request: Request{To: "5"}}, to, []Member{{Host: Host{Role: Peer, Name: "a"}, Kubernetes: "v1.38.1+tripod.0.1.0-9"}, {Host: Host{Role: Peer, Name: "b"}, Kubernetes: "v1.37.2"},
			{Host: Host{Role: Node, Name: "c"}, Kubernetes: "v1.36.0"}, {Host: Host{Role: Node, Name: "d"}, Kubernetes: "v1.35.0"}, {Host: Host{Role: Node, Name: "e"}, Kubernetes: "v1.39.0", Package: "10"}}),
		removed("a", `apiserver_requested_deprecated_apis{group="g",removed_release="1.39",resource="olds",subresource="",version="v1beta1"} 1
apiserver_requested_deprecated_apis{group="g",removed_release="1.40",resource="laters",subresource="",version="v1beta1"} 1
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1`, to),
		undrainable)
	if !slices.EqualFunc(got, []string{"peer b runs", "node d runs", "node e has 10", "olds of g/v1beta1", "pod n/bare"}, strings.Contains) {
		t.Errorf("got:\n%s", strings.Join(got, "\n"))
	}
}

func TestAPlanForThousandsOfHostsFitsTheStoreOrSaysWhyNot(t *testing.T) {
	for kinds, want := range map[int]string{20: "", 5000: "differ too much"} {
		p, reports := Plan{ID: "id", Request: Request{System: true}, Stage: Look}, map[string]upkeep.Report{}
		for i := range 5000 {
			h, before := Host{Role: Node, Name: fmt.Sprintf("node-%04d.rack-12.site.example", i)}, upkeep.Versions{}
			for n := range 60 {
				before[fmt.Sprint("libsomething", n)] = fmt.Sprint("1:2.3.4-5+deb12u", i%kinds)
			}
			p.Hosts = append(p.Hosts, h)
			reports[h.String()] = upkeep.Report{Installed: upkeep.Versions{}, Order: p.orderID(), Before: before, OneWay: []string{"linux-image-6.1.0-40-amd64"}}
		}
		seen := Seen{Reports: reports}
		if want != "" { // it is told among many other faults too
			seen.Obstacles = slices.Repeat([]string{"a pod has no owner"}, 2*mostTold)
		}
		p, _ = Next(p, seen)
		asked, got := Sent{p, []string{"a host"}}, Sent{}
		if b, err := json.Marshal(asked); err != nil || len(b) > mostStored || json.Unmarshal(b, &got) != nil || !reflect.DeepEqual(got, asked) {
			t.Errorf("with %d kinds of hosts a command is sent %d bytes, or reads another: %v", kinds, len(b), err)
		}
		if b, err := json.Marshal(Progress(got)); err != nil || strings.Contains(string(b), `"befores"`) {
			t.Errorf("with %d kinds of hosts a command prints it as it is stored: %v", kinds, err)
		}
		b, err := json.Marshal(p.stored())
		var back stored
		if err != nil || len(b) > mostStored || json.Unmarshal(b, &back) != nil || !reflect.DeepEqual(back.plan(), p) {
			t.Errorf("with %d kinds of hosts it is stored in %d bytes, or read as another: %v", kinds, len(b), err)
		}
		if p.Runs() != (want == "") || !strings.Contains(fmt.Sprint(p.Stopped), want) || p.Runs() && len(p.Hosts[4999].Before) != 60 {
			t.Errorf("with %d kinds of hosts it is at %s, stopped by %q", kinds, p.Stage, p.Stopped)
		}
	}
}
