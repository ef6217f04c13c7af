package whatif

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

func TestServiceReport_PagesCoverEveryHostOnce(t *testing.T) {
	f := newFixture()
	f.add("DaemonSet", "agent", "", slices.Repeat([]string{"a"}, pageEntries)...)
	s := NewService(func(context.Context) (Cluster, error) { return f.cluster(), nil })
	var got []string
	for after, pages := "", 0; pages == 0 || after != ""; pages++ {
		page, err := s.Report(t.Context(), report.Drain, "", after)
		if err != nil || pages == 0 && page.Continue != "a" {
			t.Fatalf("got error %v and continue %q, want the first page to end after host a", err, page.Continue)
		}
		for _, host := range page.Hosts {
			got = append(got, host.Name)
		}
		after = page.Continue
	}
	if want := []string{"a", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestService_WaitsForANewLeadersScheduler(t *testing.T) {
	ready := true
	s := NewService(func(context.Context) (Cluster, error) {
		if ready = !ready; !ready {
			return Cluster{}, simulation.ErrNotReady
		}
		return newFixture().cluster(), nil
	})
	if _, err := s.Report(t.Context(), report.Failure, "a", ""); err != nil {
		t.Errorf("Report: got %v, want an answer", err)
	}
	if _, err := s.DrainWarnings(t.Context(), []string{"a"}); err != nil {
		t.Errorf("DrainWarnings: got %v, want an answer", err)
	}
}

func TestWarningCache_LimitsTheShareOfTime(t *testing.T) {
	now, runs, proceed := time.Unix(1e9, 0), 0, make(chan struct{})
	cache := warningCache{now: func() time.Time { return now }, compute: func() ([]string, error) {
		<-proceed
		now, runs = now.Add(time.Second), runs+1
		return []string{fmt.Sprint(runs)}, nil
	}}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := cache.get(expired); err == nil {
		t.Fatalf("got %+v before the first result, want an error", got)
	}
	close(proceed)
	for _, want := range []report.Warnings{{Messages: []string{"1"}}, {Messages: []string{"1"}, AgeSeconds: 10}, {Messages: []string{"2"}}} {
		if got, err := cache.get(t.Context()); err != nil || !slices.Equal(got.Messages, want.Messages) || got.AgeSeconds != want.AgeSeconds {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
		now = now.Add(10 * time.Second)
	}
}

// BenchmarkAnalyze_5000Nodes copies a cluster with 150,000 pods and answers for one host.
func BenchmarkAnalyze_5000Nodes(b *testing.B) {
	f := newFixture()
	names := []string{"a", "b"}
	for len(names) < 5000 {
		names = append(names, f.addNode(fmt.Sprint("node", len(names))).Name)
	}
	for i, nodes := range slices.Collect(slices.Chunk(slices.Repeat(names, 30), 50)) {
		f.add("Deployment", fmt.Sprint("app", i), "100m", nodes...)
	}
	for b.Loop() {
		answer, err := NewAnalyzer(f.cluster()).Analyze(b.Context(), Question{Host: "a", Scenario: report.Failure})
		if err != nil || len(answer.Pods) != 30 {
			b.Fatalf("got %d pods and %v, want 30", len(answer.Pods), err)
		}
	}
}
