package upgrade

import (
	"context"
	"errors"
	"slices"
	"testing"
)

func TestDrainSimulation_WarnsInPreflightAndBeforeTheEviction(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Preflight})
	c.coordinator.Drains = drainSimulatorFunc(func(_ context.Context, nodes []string) ([]string, error) {
		warnings := []string{"local volume on " + nodes[0]}
		if c.node().Spec.Unschedulable && !c.evicted {
			warnings = append(warnings, "no room any more")
		}
		return warnings, nil
	})
	if p := c.runSteps(1); !slices.Contains(p.Notes, "local volume on worker") {
		t.Fatalf("got the notes %q after the preflight check, want the simulation's warning", p.Notes)
	}
	want := []string{"local volume on worker", "no room any more"}
	if p := c.runSteps(4); p.Stage != Install || !slices.Equal(p.Notes[1:], want) {
		t.Errorf("got stage %s and the notes %q, want stage %s, the budget's warning and %q", p.Stage, p.Notes, Install, want)
	}
}

func TestDrainSimulation_FailureDoesNotStopTheUpgrade(t *testing.T) {
	c := newFakeClusterWithDatabase(t, Plan{Stage: Preflight})
	c.coordinator.Drains = drainSimulatorFunc(func(context.Context, []string) ([]string, error) { return nil, errors.New("no scheduler") })
	if p := c.runSteps(5); p.Stage != Install || !slices.Contains(p.Notes, "a drain was not simulated: no scheduler") {
		t.Errorf("got stage %s and the notes %q, want stage %s and a note about the failure", p.Stage, p.Notes, Install)
	}
}

type drainSimulatorFunc func(context.Context, []string) ([]string, error)

func (f drainSimulatorFunc) DrainWarnings(ctx context.Context, nodes []string) ([]string, error) {
	return f(ctx, nodes)
}
