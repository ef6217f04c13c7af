package scalereport

import (
	"errors"
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

// manualTable returns the content of a generated block. Unlike the benchmark's own report, the manual shows no aims,
// earlier releases or error messages.
func (all Results) manualTable(name string) (string, error) {
	switch name {
	case "cost":
		return all.cost(), nil
	case "sizing":
		return all.sizing(), nil
	case "objectives":
		return all.objectives(), nil
	case "comparison":
		upstream := all.largest(Upstream, 3)
		runs := Results{all.find(Tripod, 3, upstream.Nodes), upstream}
		return runs.comparisonTable() + runs.saturationNote(), nil
	case "largest":
		r := all.largest(Tripod, 3)
		runs := Results{r}.withQuiet()
		return runs.figureTable(Failover, Reconnect, Relists, FailoverElections, r.FillElections(), LoadElections,
			Restart, Scheduling, SchedulingAlone, DisruptedPods, FailedProbes) + runs.saturationNote(), nil
	case "million":
		runs := Results{all.largest(Tripod, 1)}.withQuiet()
		return runs.figureTable(Services, Policies, Memory, PeakMemory, LiveHeap, StoreSize, Disk, IdleCPU, IdleCPUOfNodes,
			IdleMachineLoad, Bind, Restart, RestartBind, RestartMemory, DisruptedPods) + runs.saturationNote(), nil
	}
	return "", errors.New("the manual has no such table")
}

func TestManual_ScalePageIsCurrent(t *testing.T) {
	const file = "../../../docs/benchmarks/scale.md"
	results, err := Read("../../../docs/benchmarks/scale/results.json")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want, err := docgen.FillBlocks(string(page), results.manualTable)
	if err != nil {
		t.Fatal(err)
	}
	docgen.Compare(t, file, want)
}
