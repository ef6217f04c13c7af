// Package scalereport stores the results of `make bench NAME=scale` and formats them as Markdown tables, for the terminal and
// for docs/benchmarks/scale.md.
package scalereport

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// The control planes that are compared.
const (
	Tripod   = "tripod"
	Release  = "5edfa3c"
	Upstream = "upstream"
	// Cost is Tripod with one peer, in which the benchmark forces garbage collections.
	Cost = "cost"
)

// Run has the measurements of one control plane at one size.
type Run struct {
	Side  string `json:"side"`
	Peers int    `json:"peers"`
	Nodes int    `json:"nodes"`
	Pods  int    `json:"pods"`
	// BulkLoad is true if the pods were written directly to the store.
	BulkLoad bool `json:"bulkLoad"`
	// Conditions describes the machine and the options of the benchmark.
	Conditions string `json:"conditions"`
	// Values has the measurements by Metric.Key.
	Values map[string]float64 `json:"values"`
	// Stalls says, by part, why a part did not finish.
	Stalls map[string]string `json:"stalls,omitempty"`
	// QuietNodes is true if the nodes sent no periodic requests.
	QuietNodes bool `json:"quietNodes,omitempty"`
	// Quiet has the measurements of the same cluster with quiet nodes, if there are any.
	Quiet *Run `json:"quiet,omitempty"`
}

func (r *Run) String() string {
	return r.label(fmt.Sprintf("%s, %d nodes, %d pods", r.Side, r.Nodes, r.Pods))
}

// label marks the name of a run with quiet nodes.
func (r *Run) label(name string) string {
	if r.QuietNodes {
		return name + ", quiet nodes"
	}
	return name
}

// SaturatedPercent is the value of IdleMachineLoad above which the machine counts as saturated.
const SaturatedPercent = 80

// Saturated reports whether idle nodes alone left too little CPU time for the measurements.
func (r *Run) Saturated() bool { return r.Values[IdleMachineLoad.Key] > SaturatedPercent }

// Results is the content of a result file.
type Results []*Run

// Read loads a result file.
func Read(path string) (all Results, err error) {
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the results in %s: %w", path, err)
	}
	return all, nil
}

// Write replaces a result file.
func (all Results) Write(path string) error {
	b, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(append(b, '\n')), 0o644)
}

// Add adds a run, in place of an earlier one of the same control plane and size.
func (all *Results) Add(run *Run) {
	earlier := all.find(run.Side, run.Peers, run.Nodes)
	*all = append(slices.DeleteFunc(*all, func(r *Run) bool { return r == earlier }), run)
}

// series returns the runs of one cluster, the smallest first.
func (all Results) series(side string, peers int) Results {
	runs := slices.DeleteFunc(slices.Clone(all), func(r *Run) bool { return r.Side != side || r.Peers != peers })
	slices.SortFunc(runs, func(a, b *Run) int { return a.Nodes - b.Nodes })
	return runs
}

// measured omits the empty runs that find returns.
func (all Results) measured() Results {
	return slices.DeleteFunc(slices.Clone(all), func(r *Run) bool { return len(r.Values)+len(r.Stalls) == 0 })
}

// withQuiet adds the runs with quiet nodes after the others.
func (all Results) withQuiet() Results {
	runs := slices.Clone(all)
	for _, r := range all {
		if r.Quiet != nil {
			runs = append(runs, r.Quiet)
		}
	}
	return runs
}

// find returns an empty run if there is none.
func (all Results) find(side string, peers, nodes int) *Run {
	for _, r := range all.series(side, peers) {
		if r.Nodes == nodes {
			return r
		}
	}
	return &Run{Side: side, Peers: peers, Nodes: nodes}
}

// largest returns an empty run if there is none.
func (all Results) largest(side string, peers int) *Run {
	if runs := all.series(side, peers); len(runs) > 0 {
		return runs[len(runs)-1]
	}
	return &Run{Side: side, Peers: peers}
}
