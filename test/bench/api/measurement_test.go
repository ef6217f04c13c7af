//go:build system

package api

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// measurement is one measurement of Tripod or of the baseline.
type measurement struct {
	name, unit string
	value      float64
	newFigure  func(name, unit string, ours, peer float64) figure.Figure // figure.More or figure.Less
}

// compareWithBaseline pairs Tripod's measurements with the baseline's. Without a baseline it returns only Tripod's.
func compareWithBaseline(prefix string, ours, peer []measurement) (all []figure.Figure) {
	for i, r := range ours {
		if peer == nil {
			all = append(all, figure.Alone(prefix+r.name, r.unit, r.value))
		} else {
			all = append(all, r.newFigure(prefix+r.name, r.unit, r.value, peer[i].value))
		}
	}
	return all
}

// summarizeLoadRounds returns the median throughput, p99 latency and CPU time of the rounds.
func summarizeLoadRounds(name string, rounds []load.Result) []measurement {
	return []measurement{
		{name + ", throughput", "/s", load.Median(rounds, load.Result.PerSecond), figure.More},
		{name + ", p99", "ms", load.Median(rounds, func(r load.Result) float64 { return figure.Milliseconds(r.P99) }), figure.Less},
		{name + ", processor time an operation", "µs", load.Median(rounds, load.Result.CPUPerOp), figure.Less},
	}
}

// runRounds runs the rounds. In a measured run, each round waits for the control plane to become idle first.
func runRounds[T any](t *testing.T, p *plane.Plane, rounds int, round func() T) (all []T) {
	for range rounds {
		settle(t, p)
		all = append(all, round())
	}
	return all
}

func settle(t *testing.T, p *plane.Plane) {
	if out != "" {
		p.Settle(t)
	}
}
