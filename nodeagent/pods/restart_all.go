package pods

import (
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
)

// restartRuleAction returns the action of the container's first restart rule that matches an exit code, or "".
func restartRuleAction(c *v1.Container, exit int32) v1.ContainerRestartRuleAction {
	for _, r := range c.RestartPolicyRules {
		if r.ExitCodes != nil && slices.Contains(r.ExitCodes.Values, exit) == (r.ExitCodes.Operator == v1.ContainerRestartRuleOnExitCodesOpIn) {
			return r.Action
		}
	}
	return ""
}

// HasRounds reports whether a container of the pod has a RestartAllContainers rule. See Observed.Round.
func HasRounds(pod *v1.Pod) bool {
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if slices.ContainsFunc(list[i].RestartPolicyRules, func(r v1.ContainerRestartRule) bool {
				return r.Action == v1.ContainerRestartRuleActionRestartAllContainers
			}) {
				return true
			}
		}
	}
	return false
}

// Round returns how many times a RestartAllContainers rule has restarted the pod. Each container is annotated with the
// round in which it was created, so no other state is needed: the result is the highest such round, plus one if a
// container of that round has triggered the rule.
func (o Observed) Round(pod *v1.Pod) int {
	round := 0
	for _, c := range o.Containers {
		round = max(round, c.Round)
	}
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			c := o.Newest(list[i].Name)
			if c != nil && c.Round == round && c.State == Exited && restartRuleAction(&list[i], c.ExitCode) == v1.ContainerRestartRuleActionRestartAllContainers &&
				(!isSidecar(pod, c.Name) || !o.podFinishedByTime(pod, round, c.FinishedAt)) {
				return round + 1
			}
		}
	}
	return round
}

func isSidecar(pod *v1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c v1.Container) bool { return c.Name == name && Restartable(&c) })
}

// podFinishedByTime reports whether the pod had succeeded or failed by time t. A sidecar that exited after that was stopped by
// the agent, so its exit code must not trigger a rule.
func (o Observed) podFinishedByTime(pod *v1.Pod, round int, t time.Time) bool {
	ended := func(c *v1.Container) *Container {
		if k := o.Newest(c.Name); k != nil && k.Round == round && k.State == Exited && !k.FinishedAt.After(t) && !ShouldRestart(pod, c, k) {
			return k
		}
		return nil
	}
	return !slices.ContainsFunc(pod.Spec.Containers, func(c v1.Container) bool { return ended(&c) == nil }) ||
		slices.ContainsFunc(pod.Spec.InitContainers, func(c v1.Container) bool { k := ended(&c); return k != nil && k.ExitCode != 0 })
}

// InRounds returns a copy of o in which the containers from before the latest RestartAllContainers restart are marked
// as Past.
func (o Observed) InRounds(pod *v1.Pod) Observed {
	if round := o.Round(pod); round > 0 {
		o.Containers = slices.Clone(o.Containers)
		for i := range o.Containers {
			o.Containers[i].Past = o.Containers[i].Round < round
		}
	}
	return o
}

// killContainersForRestartAll kills the containers that still run after a RestartAllContainers rule has matched. Like kubelet, it
// skips hooks and the grace period.
func (m *machine) killContainersForRestartAll() (Action, bool) {
	var stops []StopOne
	left := false
	for _, c := range m.in.Containers {
		if !c.Past || c.State != Running && c.State != Unknown {
			continue
		}
		left = true
		if _, busy := m.in.Stopping[c.ID]; !busy {
			stops = append(stops, StopOne{ID: c.ID, Name: c.Name, Reason: "Stopping container " + c.Name + ": all containers of the pod restart", Restart: true})
		}
	}
	if len(stops) == 0 {
		return m.waitAction(), left
	}
	return Action{Kind: StopContainers, Stops: stops}, true
}
