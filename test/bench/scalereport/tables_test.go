package scalereport

import (
	"strings"
	"testing"
)

func TestAims_OnlyAMeasuredValuePasses(t *testing.T) {
	var results Results
	results.Add(&Run{Side: Tripod, Peers: 3, Nodes: 5000, Values: map[string]float64{LoadElections.Key: 0}})
	results.Add(&Run{Side: Tripod, Peers: 3, Nodes: 5000, Pods: 150_000,
		Values: map[string]float64{RelativePodCPU.Key: 1, PodMachineLoad.Key: 98, Failover.Key: 2.5, Memory.Key: 3072}, Stalls: map[string]string{"restart": "timeout"}})
	results.Add(&Run{Side: Release, Peers: 3, Nodes: 5000, Stalls: map[string]string{"fill": "timeout"}})
	got := strings.Join(strings.Fields(results.aims()), " ")
	for _, want := range []string{
		Failover.Title + " | 2.5 s | stalled | 3 s | pass |",
		Memory.Title + " | 3,072 MiB | stalled | 2,048 MiB | **fail** |",
		RelativePodCPU.Title + " | 1 times | stalled | 1.2 times | inconclusive |",
		Restart.Title + " | stalled | stalled | 10 s | **fail** |",
		LoadElections.Title + " | – | stalled | 0 | – |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant the row %q", results.aims(), want)
		}
	}
}

func TestComparison_RatiosNeedBothSides(t *testing.T) {
	results := Results{
		{Side: Tripod, Peers: 3, Nodes: 1000, Pods: 30_000, Values: map[string]float64{PodCPU.Key: 20, IdleCPU.Key: 1, EmptyMemory.Key: 200, Scheduling.Key: 101}},
		{Side: Upstream, Peers: 3, Nodes: 1000, Pods: 30_000, Values: map[string]float64{PodCPU.Key: 70, IdleCPU.Key: 2, LeaseRenewal.Key: 9}},
	}
	got := strings.Join(strings.Fields(results.comparison()), " ")
	for _, want := range []string{"| 3.50 | 3 | pass |", "| 2.00 | 4 | **fail** |", "| – | 2.2 | – |", "| 101 ms | 100 ms | **fail** |", LeaseRenewal.Title + " | – | 9 ms |"} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant %q", results.comparison(), want)
		}
	}
	if strings.Contains(got, Bind.Title) {
		t.Errorf("got:\n%s\nwant no row for a metric that neither side has", results.comparison())
	}
}

func TestAims_NoVerdictForASmallCluster(t *testing.T) {
	values := map[string]float64{Restart.Key: 1}
	results := Results{{Side: Tripod, Peers: 3, Nodes: 100, Pods: 3000, Values: values}, {Side: Tripod, Peers: 1, Nodes: 100, Pods: 10_000, Values: values}}
	if got := results.aims() + results.million(); strings.Contains(got, "pass") {
		t.Errorf("got:\n%s\nwant no verdict", got)
	}
}

func TestAims_QuietNodesAreLabelledAndDoNotPass(t *testing.T) {
	quiet := &Run{Side: Tripod, QuietNodes: true, Values: map[string]float64{Failover.Key: 2, IdleMachineLoad.Key: 20}}
	results := Results{{Side: Tripod, Peers: 3, Nodes: 5000, Pods: 150_000, Quiet: quiet, Values: map[string]float64{Failover.Key: 9, IdleMachineLoad.Key: 97}}}
	got := strings.Join(strings.Fields(results.aims()), " ")
	for _, want := range []string{"| Result | Tripod, quiet nodes |", Failover.Title + " | 9 s | 3 s | **fail** | 2 s |", "saturated the machine** for Tripod (5,000 nodes)."} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant %q", results.aims(), want)
		}
	}
}

func TestAimVerdict_TotalsOfAnIncompleteRunDoNotPass(t *testing.T) {
	for _, m := range []Metric{PeakMemory, LoadElections} {
		for value, want := range map[float64]string{0: "inconclusive", 2: "**fail**"} {
			r := &Run{Values: map[string]float64{m.Key: value}, Stalls: map[string]string{"idle": "the peer has exited"}}
			if got := r.aimVerdict(limit{m, 1}, 0); got != want {
				t.Errorf("%s of %v: got %q, want %q", m.Title, value, got, want)
			}
		}
	}
}
