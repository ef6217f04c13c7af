package pods

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

// simulatePodSteps applies Step's decisions to a simulated runtime until Step waits, and returns the containers that were
// started (+) and stopped (-). Containers whose name begins with "init" succeed at once. No agent state is kept between
// steps.
func simulatePodSteps(t *testing.T, pod *v1.Pod, o *Observed, with func(*Input)) string {
	t.Helper()
	var actions []string
	for range 50 {
		in := Input{Pod: pod, Now: t0.Add(time.Hour), Observed: *o, Prepared: true, ImageReady: map[string]bool{}, Probes: map[string]Probe{}}
		for _, c := range Containers(pod) {
			in.ImageReady[c.Name] = true
		}
		for _, c := range o.Containers {
			in.Probes[c.ID] = Probe{Started: true}
		}
		if with != nil {
			with(&in)
		}
		switch d := Step(in); d.Kind {
		case StartContainer:
			c := Container{ID: fmt.Sprint(d.Container, d.Attempt), SandboxID: d.SandboxID, Name: d.Container, State: Running, Attempt: d.Attempt, Round: o.Round(pod), Ended: t0}
			if strings.HasPrefix(c.Name, "init") {
				c.State = Exited
			}
			o.Containers = slices.Insert(o.Containers, 0, c)
			actions = append(actions, "+"+c.ID)
		case StopContainers:
			for _, s := range d.Stops {
				exitContainer(o, s.Name, 137)
				actions = append(actions, "-"+s.ID)
			}
		case RemoveContainers:
			o.Containers = slices.DeleteFunc(o.Containers, func(c Container) bool { return slices.Contains(d.IDs, c.ID) })
		case Wait:
			return strings.Join(actions, " ")
		default:
			return strings.Join(append(actions, d.Kind.String()), " ")
		}
	}
	t.Fatalf("Step did not settle; actions so far: %v", actions)
	return ""
}

func exitContainer(o *Observed, name string, code int32) {
	c := o.Newest(name)
	for _, other := range o.Containers { // Make this the latest exit.
		if !other.FinishedAt.Before(c.FinishedAt) {
			c.FinishedAt = other.FinishedAt.Add(time.Second)
		}
	}
	c.State, c.ExitCode = Exited, code
}

func TestStep_RestartAllContainersRule(t *testing.T) {
	pod := podWith(v1.RestartPolicyNever, "i:init", "s:side", "a", "b", "done")
	rule := func(action v1.ContainerRestartRuleAction, op v1.ContainerRestartRuleOnExitCodesOperator, code int32) v1.ContainerRestartRule {
		return v1.ContainerRestartRule{Action: action, ExitCodes: &v1.ContainerRestartRuleOnExitCodes{Operator: op, Values: []int32{code}}}
	}
	for i := range 2 { // The rule of b also matches the exit code that b gets when it is killed.
		pod.Spec.Containers[i].RestartPolicyRules = []v1.ContainerRestartRule{rule(v1.ContainerRestartRuleActionRestart, v1.ContainerRestartRuleOnExitCodesOpIn, 7),
			rule(v1.ContainerRestartRuleActionRestartAllContainers, v1.ContainerRestartRuleOnExitCodesOpNotIn, 0)}
	}
	o := &Observed{Sandboxes: []Sandbox{{ID: "s", Ready: true}}}
	for _, c := range []struct {
		exits string
		code  int32
		want  string
	}{
		{"", 0, "+init0 +side0 +a0 +b0 +done0"},
		{"done", 0, ""},
		{"a", 7, "+a1"},
		{"a", 42, "-b0 -side0 +init1 +side1 +a2 +b1 +done1"},
		{"b", 1, "-done1 -a2 -side1 +init2 +side2 +a3 +b2 +done2"},
		{"a", 0, ""}, {"b", 0, ""},
		{"done", 0, "-side2 stop sandbox"},
	} {
		if c.exits != "" {
			exitContainer(o, c.exits, c.code)
		}
		if got := simulatePodSteps(t, pod, o, nil); got != c.want {
			t.Fatalf("%s exits with %d: got %q, want %q", c.exits, c.code, got, c.want)
		}
	}
}

func TestStep_SidecarExitAfterCompletionIgnoresRule(t *testing.T) {
	pod := podWith(v1.RestartPolicyNever, "s:side", "a")
	pod.Spec.InitContainers[0].RestartPolicyRules = []v1.ContainerRestartRule{{Action: v1.ContainerRestartRuleActionRestartAllContainers,
		ExitCodes: &v1.ContainerRestartRuleOnExitCodes{Operator: v1.ContainerRestartRuleOnExitCodesOpNotIn, Values: []int32{0}}}}
	o := &Observed{Sandboxes: []Sandbox{{ID: "s", Ready: true}}}
	simulatePodSteps(t, pod, o, nil)
	exitContainer(o, "side", 1)
	if got := simulatePodSteps(t, pod, o, nil); got != "-a0 +side1 +a1" {
		t.Fatalf("the sidecar fails: got %q, want all containers restarted", got)
	}
	exitContainer(o, "a", 0)
	if got := simulatePodSteps(t, pod, o, nil); got != "-side1 stop sandbox" {
		t.Errorf("the main container completes: got %q, want the sidecar and sandbox stopped", got)
	}
}

func TestStep_PauseStopsOnlyContainers(t *testing.T) {
	pod, o := podWith(v1.RestartPolicyAlways, "s:side", "a"), &Observed{Sandboxes: []Sandbox{{ID: "s", Ready: true}}}
	simulatePodSteps(t, pod, o, nil)
	if got := simulatePodSteps(t, pod, o, func(in *Input) { in.Pause = &Stop{Since: in.Now, Grace: time.Second} }); got != "-a0 -side0" {
		t.Errorf("paused: got %q, want both containers stopped", got)
	}
	if got := simulatePodSteps(t, pod, o, nil); got != "+side1 +a1" {
		t.Errorf("after the pause: got %q, want both containers started", got)
	}
}

func TestStep_DiskPressureRemovesTerminatedContainers(t *testing.T) {
	for name, c := range map[string]struct {
		with func(*Input)
		left int
	}{
		"no disk pressure":                  {func(in *Input) { in.DiskShort, in.Pod.Status.Phase = false, v1.PodSucceeded }, 1},
		"terminal phase in the API":         {func(in *Input) { in.Pod.Status.Phase = v1.PodSucceeded }, 0},
		"phase not yet terminal in the API": {func(*Input) {}, 1},
		"just evicted":                      {func(in *Input) { in.Stop = &Stop{Since: in.Now, Reason: "Evicted"} }, 1},
		"evicted, no API":                   {func(in *Input) { in.Stop = &Stop{Since: t0, Reason: "Evicted"} }, 0},
	} {
		o := &Observed{Containers: []Container{{ID: "a0", Name: "a", State: Exited}}}
		simulatePodSteps(t, podWith(v1.RestartPolicyNever, "a"), o, func(in *Input) { in.DiskShort, in.Cleaned = true, true; c.with(in) })
		if len(o.Containers) != c.left {
			t.Errorf("%s: got %d containers, want %d", name, len(o.Containers), c.left)
		}
	}
}
