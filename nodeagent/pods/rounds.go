package pods

import (
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
)

// ruleFor is the action of the first of a container's rules that is about an exit code; "": none is.
func ruleFor(c *v1.Container, exit int32) v1.ContainerRestartRuleAction {
	for _, r := range c.RestartPolicyRules {
		if r.ExitCodes != nil && slices.Contains(r.ExitCodes.Values, exit) == (r.ExitCodes.Operator == v1.ContainerRestartRuleOnExitCodesOpIn) {
			return r.Action
		}
	}
	return ""
}

// HasRounds says whether a rule of the pod restarts all its containers.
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

// Round is how often a rule has made all containers of the pod begin anew. Each instance carries the round that it was
// made in, so the runtime alone tells: the last one of those, or the next if an instance of it ended by such a rule.
func (o Observed) Round(pod *v1.Pod) int {
	round := 0
	for _, c := range o.Containers {
		round = max(round, c.Round)
	}
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			c := o.Newest(list[i].Name)
			if c != nil && c.Round == round && c.State == Exited && ruleFor(&list[i], c.ExitCode) == v1.ContainerRestartRuleActionRestartAllContainers &&
				(!isSidecar(pod, c.Name) || !o.overBy(pod, round, c.FinishedAt)) {
				return round + 1
			}
		}
	}
	return round
}

func isSidecar(pod *v1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c v1.Container) bool { return c.Name == name && Restartable(&c) })
}

// overBy says whether the pod's work had ended for good by then: its sidecars were stopped for that, however they ended.
func (o Observed) overBy(pod *v1.Pod, round int, t time.Time) bool {
	ended := func(c *v1.Container) *Container {
		if k := o.Newest(c.Name); k != nil && k.Round == round && k.State == Exited && !k.FinishedAt.After(t) && !ShouldRestart(pod, c, k) {
			return k
		}
		return nil
	}
	return !slices.ContainsFunc(pod.Spec.Containers, func(c v1.Container) bool { return ended(&c) == nil }) ||
		slices.ContainsFunc(pod.Spec.InitContainers, func(c v1.Container) bool { k := ended(&c); return k != nil && k.ExitCode != 0 })
}

// InRounds returns o with the instances of earlier rounds marked as Past.
func (o Observed) InRounds(pod *v1.Pod) Observed {
	if round := o.Round(pod); round > 0 {
		o.Containers = slices.Clone(o.Containers)
		for i := range o.Containers {
			o.Containers[i].Past = o.Containers[i].Round < round
		}
	}
	return o
}

// endRound kills what is left of an earlier round, as kubelet does: at once, and without hooks.
func (m *machine) endRound() (Action, bool) {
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
