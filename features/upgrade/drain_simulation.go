package upgrade

import (
	"context"
	"slices"
)

// simulateDrains returns warnings about the pods that the drains of the hosts would leave without a node. They never stop
// an upgrade: a pod with a local volume has to wait for its node, and only a disruption budget says that it must not.
func (k *Coordinator) simulateDrains(ctx context.Context, p Plan, hosts []Host) []string {
	var nodes []string
	for _, host := range hosts {
		if host.Role == Node && !p.skipsHost(host) {
			nodes = append(nodes, host.Name)
		}
	}
	if k.Drains == nil || len(nodes) == 0 {
		return nil
	}
	warnings, err := k.Drains.DrainWarnings(ctx, nodes)
	if err != nil {
		return []string{"a drain was not simulated: " + err.Error()}
	}
	return warnings
}

// withNotes returns the plan with the notes that it does not have yet, as far as its size limit allows.
func (p Plan) withNotes(notes []string) Plan {
	for _, note := range notes {
		if len(p.Notes) < maxListedProblems && !slices.Contains(p.Notes, note) {
			p.Notes = append(slices.Clip(p.Notes), note)
		}
	}
	return p
}

// DrainSimulator simulates the drain of each node and describes what it would disrupt.
type DrainSimulator interface {
	DrainWarnings(ctx context.Context, nodes []string) ([]string, error)
}
