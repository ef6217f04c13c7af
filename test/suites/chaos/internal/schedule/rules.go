package schedule

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// maxConcurrentSteps limits the number of simultaneous steps, so that a timeline stays readable.
const maxConcurrentSteps = 4

// Conflict returns why next may not start while the active steps run, or nil if it may. The generator applies it to
// the planned times. The runner applies it again, because a step can take longer than planned.
func Conflict(t Topology, active []Step, next Step) error {
	if len(active) >= maxConcurrentSteps {
		return fmt.Errorf("%d steps are already active", len(active))
	}
	for _, step := range active {
		for _, resource := range resourcesLockedByStep(t, step) {
			if stepLocksResource(t, next, resource) {
				return fmt.Errorf("%s holds %s; start this step after that one ends", step, resource)
			}
		}
	}
	// A single step, such as a blackout, may take the quorum away. Overlapping accidents may not.
	before := countImpairedPeers(t, active)
	after := countImpairedPeers(t, append(slices.Clone(active), next))
	if before > 0 && after > before && after > t.Peers/2 {
		return fmt.Errorf("accidents would impair %d of %d peers, which leaves no quorum", after, t.Peers)
	}
	return nil
}

func resourcesLockedByStep(t Topology, s Step) []string {
	kind, _ := KindByName(s.Action)
	return kind.LockedResources(t, s)
}

// stepLocksResource reports whether the step locks the resource, a part of it, or something that contains it.
func stepLocksResource(t Topology, s Step, resource string) bool {
	return slices.ContainsFunc(resourcesLockedByStep(t, s), func(lock string) bool {
		return strings.HasPrefix(lock+"/", resource+"/") || strings.HasPrefix(resource+"/", lock+"/")
	})
}

// countImpairedPeers counts the peers whose controld or network is hit by an accident.
func countImpairedPeers(t Topology, steps []Step) int {
	count := 0
	for peer := 1; peer <= t.Peers; peer++ {
		if slices.ContainsFunc(steps, func(s Step) bool {
			kind, _ := KindByName(s.Action)
			return kind.IsFault && (stepLocksResource(t, s, hostResource(peer, "/controld")) || stepLocksResource(t, s, hostResource(peer, "/network")))
		}) {
			count++
		}
	}
	return count
}

// validateNextStep returns why next may not follow the earlier steps.
func validateNextStep(t Topology, earlier []Step, next Step) error {
	kind, ok := KindByName(next.Action)
	if !ok {
		return errors.New("unknown action; docs/develop/chaos.md lists the actions")
	}
	if err := validateStepFields(t, kind, next); err != nil {
		return err
	}
	if len(earlier) > 0 && next.Start < earlier[len(earlier)-1].Start {
		return errors.New("it starts before the previous step; sort the steps by their start")
	}
	if kind.PrerequisiteKind != "" && !slices.ContainsFunc(earlier, func(s Step) bool { return s.Action == kind.PrerequisiteKind }) {
		return fmt.Errorf("it needs an earlier %s step", kind.PrerequisiteKind)
	}
	var active []Step
	for _, step := range earlier {
		if step.End() > next.Start {
			active = append(active, step)
		}
	}
	return Conflict(t, active, next)
}

func validateStepFields(t Topology, kind Kind, s Step) error {
	first, last := targetHostRange(t, kind, s.Argument)
	switch {
	case s.Start < 0 || s.Duration <= 0:
		return errors.New("the start must not be negative, and the duration must be positive")
	case len(kind.Arguments) == 0 && s.Argument != "":
		return errors.New("the action takes no argument")
	case len(kind.Arguments) > 0 && !slices.Contains(kind.Arguments, s.Argument):
		return fmt.Errorf("the argument must be one of %s", strings.Join(kind.Arguments, ", "))
	case kind.NeedsWorker && t.Workers == 0:
		return errors.New("the action needs a worker")
	case kind.RefusedWithCeph && t.Ceph:
		return errors.New("the action is not possible with Ceph")
	case last == 0 && s.Host != 0:
		return errors.New("the action takes no host")
	case s.Host < first || s.Host > last:
		return fmt.Errorf("the host must be from %d to %d", first, last)
	}
	return nil
}

// targetHostRange returns the first and last host that a step may name. Both are 0 for an action without a host.
func targetHostRange(t Topology, kind Kind, argument string) (first, last int) {
	switch {
	case kind.Target == NoHost:
		return 0, 0
	case kind.Target == FirstWorker:
		return t.Peers + 1, t.Peers + 1
	case kind.Target == Peer || argument == "controld":
		return 1, t.Peers
	}
	return 1, t.Hosts()
}
