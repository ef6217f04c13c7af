//go:build system

package scale

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

// costLimits are a little above the values that TestCost_StaysWithinLimits prints. Lower them after an improvement.
var costLimits = map[report.Metric]float64{
	report.PodRequests:   10.8,
	report.PodWrites:     8.7,
	report.PodAllocation: 2200, // KiB
	report.LivePerPod:    12,   // KiB
	report.LivePerNode:   250,  // KiB
	report.EmptyLiveHeap: 95,   // MiB
}

func TestCost_StaysWithinLimits(t *testing.T) {
	o := options{sizes: []int{200}, podsPerNode: 30, window: 10 * time.Second, stallTimeout: 3 * time.Minute, timeLimit: 10 * time.Minute}
	c := startSide(t, report.Cost, o.forSide(report.Cost), &resultFile{path: filepath.Join(t.TempDir(), "scale.json")})
	c.measureEmpty()
	c.growAndMeasure()
	for m, limit := range costLimits {
		if got := c.run.Values[m.Key]; got <= 0 || got > limit {
			t.Errorf("%s: got %s, want more than 0 and at most %s", m.Title, m.Format(got), m.Format(limit))
		}
	}
}

// fillInStages adds first the nodes and then the pods, to measure their memory separately. It begins with two full nodes,
// so that what a peer allocates on first use counts for neither. Only the second half of the pods is measured, because
// the first half also fills bounded caches, and a small store is not compressed.
func (c *cluster) fillInStages(ctx context.Context) error {
	const firstNodes = 2
	firstPods, half := firstNodes*c.podsPerNode, (c.run.Nodes+1)/2*c.podsPerNode
	var liveKiB []float64
	for _, stage := range []struct{ nodes, pods int }{{firstNodes, firstPods}, {c.run.Nodes, firstPods}, {c.run.Nodes, half}, {c.run.Nodes, c.run.Pods}} {
		if err := c.fillTo(ctx, stage.nodes, stage.pods); err != nil {
			return err
		}
		// A watch takes several times as much memory in its first seconds, until it has moved to its node's session.
		if err := c.awaitCount(ctx, "watches outside a session", c.nodes.MovingWatches.Load, 0); err != nil {
			return err
		}
		liveKiB = append(liveKiB, 1024*c.collectGarbage())
	}
	c.record(report.LivePerNode, (liveKiB[1]-liveKiB[0])/float64(c.run.Nodes-firstNodes))
	c.record(report.LivePerPod, (liveKiB[3]-liveKiB[2])/float64(c.run.Pods-half))
	return nil
}

// collectGarbage returns the first peer's heap and stacks in MiB. It takes two collections to empty a sync.Pool.
func (c *cluster) collectGarbage() float64 {
	c.plane.API(0).Live(c.t)
	return c.plane.API(0).Live(c.t)
}
