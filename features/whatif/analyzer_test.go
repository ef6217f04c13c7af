package whatif

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func analyze(t *testing.T, a *Analyzer, host string, scenario report.Scenario) report.Host {
	t.Helper()
	answer, err := a.Analyze(t.Context(), Question{Host: host, Scenario: scenario, Alternatives: maxAlternatives})
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// outcomes has one word for each pod: its reason, or its new node and the delay. A star marks a started host.
func outcomes(answer report.Host) string {
	var words []string
	for _, pod := range answer.Pods {
		word := pod.Reason
		if pod.Outcome == report.Moves {
			word = fmt.Sprintf("%s@%d", pod.To, pod.AfterSeconds)
		}
		if pod.StartsHost {
			word += "*"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func TestAnalyze_StatefulSetIsLastAtEqualPriority(t *testing.T) {
	for priority, want := range map[int32]string{0: "web-0", 1: "db-0"} {
		f := newFixture()
		f.add("StatefulSet", "db", "2", "a").Spec.Priority = &priority
		f.add("Deployment", "web", "2", "a")
		f.add("Deployment", "other", "2", "b")
		for _, pod := range analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure).Pods {
			if (pod.Outcome == report.Moves) != (pod.Name == want) {
				t.Errorf("with the database at priority %d: got %+v, want only %s to move", priority, pod, want)
			}
		}
	}
}

func TestAnalyze_PodOutcomes(t *testing.T) {
	single := func(kind string) func(*fixture) { return func(f *fixture) { f.add(kind, "x", "", "a") } }
	withVolume := func(mode v1.PersistentVolumeAccessMode, nodes ...string) func(*fixture) {
		return func(f *fixture) { f.attachVolume(f.add("Deployment", "x", "", "a"), mode, nodes...) }
	}
	for name, c := range map[string]struct {
		setUp                     func(*fixture)
		fenced, unfenced, drained string
	}{
		"Deployment":          {single("Deployment"), "b@9", "b@340", "b@0"},
		"StatefulSet":         {single("StatefulSet"), "b@9", "NotFenced", "b@0"},
		"DaemonSet":           {single("DaemonSet"), "DaemonSet", "DaemonSet", "DaemonSet"},
		"Job without retries": {single("Job"), "JobFails", "JobFails", "JobFails"},
		"custom controller":   {single("Database"), "b@9", "OtherController", "b@0"},
		"local volume":        {withVolume(v1.ReadWriteOnce, "a"), "LocalVolume", "LocalVolume", "LocalVolume"},
		"ReadWriteOnce":       {withVolume(v1.ReadWriteOnce, "a", "b"), "b@9", "VolumeInUse", "b@0"},
		"ReadWriteOncePod":    {withVolume(v1.ReadWriteOncePod, "a", "b"), "b@9", "VolumeInUse", "b@0"},
		"ReadWriteMany":       {withVolume(v1.ReadWriteMany, "a", "b"), "b@9", "b@340", "b@0"},
		"no controller":       {func(f *fixture) { f.add("", "x", "", "a").OwnerReferences = nil }, "NoController", "NoController", "NoController"},
		"no room":             {func(f *fixture) { f.add("Deployment", "x", "3", "a", "b") }, "NoRoom", "NoRoom", "NoRoom"},
		"unlimited toleration": {func(f *fixture) {
			f.add("Deployment", "x", "", "a").Spec.Tolerations[0].TolerationSeconds = nil
		}, "b@9", "ToleratesTaints", "b@0"},
		"opted out": {func(f *fixture) {
			f.add("Deployment", "x", "", "a").Annotations = map[string]string{fencing.Annotation: fencing.Disabled}
		}, "b@309", "b@340", "b@0"},
		"node cannot be fenced": {func(f *fixture) {
			f.add("StatefulSet", "x", "", "a")
			f.Fencing.Fenceable = func(string) bool { return false }
		}, "NotFenced", "NotFenced", "b@0"},
		"ordered start": {func(f *fixture) {
			f.attachVolume(f.add("StatefulSet", "x", "", "a", "a"), v1.ReadWriteOnce, "a")
		}, "LocalVolume OrderedStart", "LocalVolume NotFenced", "LocalVolume OrderedStart"},
		"preemption": {func(f *fixture) {
			f.add("Deployment", "x", "3", "a").Spec.Priority = new(int32(1))
			f.add("Deployment", "victim", "3", "b")
		}, "b@9 NoRoom", "b@340 NoRoom", "b@0 NoRoom"},
		"preemption of an earlier replacement": {func(f *fixture) {
			f.add("Deployment", "x", "3", "a").Spec.Priority = new(int32(1))
			f.add("Deployment", "early", "3", "a").Spec.Tolerations = nil
		}, "b@9 NoRoom", "NoRoom b@340", "b@0 NoRoom"},
		"host that the autoscaler can start": {func(f *fixture) {
			f.add("Deployment", "x", "2", "a", "a", "b")
			off := f.addNode("off")
			off.Spec.Taints = []v1.Taint{{Key: autoscaling.SuspendedTaint, Effect: v1.TaintEffectNoSchedule}}
			off.Annotations = map[string]string{autoscaling.StateAnnotation: `{"format":1,"phase":"Off"}`}
		}, "b@9 off@9*", "b@340 off@340*", "b@0 off@0*"},
		"another peer is down": {func(f *fixture) {
			f.add("Deployment", "x", "", "a", "b")
			f.Peers[2].Up = false
		}, "NoQuorum", "NoQuorum", "b@0"},
		"last witness and quorum are lost": {func(f *fixture) {
			f.add("Deployment", "x", "", "a", "b")
			f.Peers, f.Fencing.Witnesses = f.Peers[:1], map[string][]string{"a": {"b"}, "b": {"a"}}
		}, "NoQuorum LeaseExpires", "NoQuorum", "LeaseExpires LeaseExpires"},
	} {
		f := newFixture()
		c.setUp(f)
		withFencing := NewAnalyzer(f.cluster())
		f.Fencing = Fencing{}
		got := []string{
			outcomes(analyze(t, withFencing, "a", report.Failure)),
			outcomes(analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure)),
			outcomes(analyze(t, withFencing, "a", report.Drain)),
		}
		if want := []string{c.fenced, c.unfenced, c.drained}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q with fencing, without fencing and for a drain", name, got, want)
		}
	}
}

func TestAnalyze_MatchesPeersAndNodes(t *testing.T) {
	f := newFixture()
	f.addNode("worker")
	f.Peers[0].Name, f.Peers[1].Up = "peer-on-a", false
	f.Peers[1].ID, f.Peers[1].Name, f.Peers[1].Address, f.state.Nodes[1].Labels[kubenode.PeerLabel] = "2", "peer-on-b", "raft-network", "2"
	f.Peers = append(f.Peers, Peer{Name: "learner", Up: true})
	a := NewAnalyzer(f.cluster())
	if got, want := a.Hosts(), []string{"a", "b", "c", "learner", "worker"}; !slices.Equal(got, want) {
		t.Errorf("got the hosts %q, want %q", got, want)
	}
	for name, remaining := range map[string]int{"a": 1, "peer-on-a": 1, "b": 2, "c": 1, "learner": 2, "worker": 2} {
		want := report.Quorum{Voters: 3, Required: 2, Remaining: remaining, Survives: remaining == 2}
		if got := analyze(t, a, name, report.Failure).Quorum; got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
	if _, err := a.Analyze(t.Context(), Question{Host: "typo"}); err == nil || !strings.Contains(err.Error(), `no node or peer named "typo"`) {
		t.Errorf("got %v, want an error for an unknown host", err)
	}
}

func mixedFixture() *fixture {
	f := newFixture()
	f.add("Deployment", "web", "", "a", "b")
	f.add("Deployment", "api", "", "a", "a")
	f.attachVolume(f.add("StatefulSet", "db", "", "a"), v1.ReadWriteOnce, "a")
	return f
}

func TestReport_Text(t *testing.T) {
	r := report.Report{Hosts: []report.Host{analyze(t, NewAnalyzer(mixedFixture().cluster()), "a", report.Failure)}}
	var text strings.Builder
	if err := r.WriteDetails(&text); err != nil {
		t.Fatal(err)
	}
	if err := r.WriteSummary(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"keeps its quorum, with 2 of 3 voters (2 required). The node would be fenced.",
		"default/web-0 moves to b after 9s", "default/db-0 stops LocalVolume: the volume of PVC data is available only on a",
		"Deployment default/api 2 0 2 interrupted for at least 9s", "Service default/web 2 1 1 survives", "Service default/db 1 0 0 stops",
		"a survives 4 3 StatefulSet default/db (stops)",
	} {
		if !strings.Contains(strings.Join(strings.Fields(text.String()), " "), want) {
			t.Errorf("got\n%s\nwant %q in it", &text, want)
		}
	}
}

func TestFailureWarnings_OnlyForSeveralReplicas(t *testing.T) {
	f := mixedFixture()
	f.add("Deployment", "big", "2", "b", "b")
	f.add("DaemonSet", "filler", "3", "a")
	a := NewAnalyzer(f.cluster())
	want := []string{
		"the loss of a would interrupt Deployment default/api, Service default/api: see `controld whatif node a`",
		"the loss of b would stop Deployment default/big, Service default/big: see `controld whatif node b`",
	}
	if got := a.FailureWarnings(t.Context()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	if got := a.FailureWarnings(expired); !slices.EqualFunc(got, []string{"further hosts (2)"}, strings.Contains) {
		t.Errorf("got %q without time for a simulation, want the number of critical hosts", got)
	}
}

func TestDrainWarnings_NameStuckPodsAndBudgets(t *testing.T) {
	f := newFixture()
	f.add("DaemonSet", "agent", "", "a", "b")
	f.add("Deployment", "web", "2", "a", "a")
	f.add("DaemonSet", "filler", "3", "b")
	budget := func(name string, allowed int32) *policyv1.PodDisruptionBudget {
		return &policyv1.PodDisruptionBudget{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
			Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}}, Status: policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
		}
	}
	for blocked, budgets := range map[string][]*policyv1.PodDisruptionBudget{
		"": {budget("x", 2)},
		", and wait for the disruption budget default/x":            {budget("x", 1)},
		", and wait for the disruption budget default/x, default/y": {budget("x", 2), budget("y", 2)},
	} {
		f.state.DisruptionBudgets = budgets
		want := []string{"the drain of a would leave default/web-0 (NoRoom), default/web-1 (NoRoom) without a replacement" + blocked + ": see `controld whatif node a --drain`"}
		if got := NewAnalyzer(f.cluster()).DrainWarnings(t.Context(), []string{"a", "b", "removed"}); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnalyze_ServiceStopsWithItsOnlyAnnouncer(t *testing.T) {
	f := newFixture()
	f.add("Deployment", "web", "", "b")
	service := f.state.Services[0]
	service.Spec.Type, service.Annotations = v1.ServiceTypeLoadBalancer, map[string]string{pool.GivenKey: "192.0.2.7@default"}
	if got := analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure).Services; len(got) != 0 {
		t.Errorf("got %+v with two announcers, want no affected Service", got)
	}
	f.state.Nodes[1].Labels[v1.LabelNodeExcludeBalancers] = ""
	if got := analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure).Services; len(got) != 1 || got[0].Outcome != report.Stops {
		t.Errorf("got %+v with one announcer, want a Service that stops", got)
	}
}

func TestAnalyze_HostIsAlreadyOff(t *testing.T) {
	f := newFixture()
	f.addNode("off").Spec.Taints = []v1.Taint{{Key: autoscaling.SuspendedTaint}}
	f.Fencing.Fenceable = func(string) bool { return false }
	if got, want := analyze(t, NewAnalyzer(f.cluster()), "off", report.Failure).NotFencedBecause, "the host is already switched off"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
