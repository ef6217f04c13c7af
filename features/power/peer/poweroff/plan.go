package poweroff

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const maxListedNames = 5

// describePlan says what each phase applies to, and what the operator should know beforehand.
func describePlan(schedule sitepower.Schedule, hosts []host, pods []*podtable.Row) powerapi.PoweroffPlan {
	var subjects [sitepower.PhaseCount][]string
	var failing, slow, invalid, down, manual []string
	for _, row := range pods {
		pod := row.Partial()
		if pod.Spec.NodeName == "" || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
			continue
		}
		name, phase := pod.Namespace+"/"+pod.Name, sitepower.PhaseOf(pod)
		subjects[phase] = append(subjects[phase], name)
		if pod.Spec.RestartPolicy != corev1.RestartPolicyAlways {
			failing = append(failing, name)
		}
		if grace := pod.Spec.TerminationGracePeriodSeconds; grace != nil && float64(*grace) > sitepower.GracePeriod(schedule[phase+1]-schedule[phase]).Seconds() {
			slow = append(slow, name)
		}
		if value, set := pod.Annotations[sitepower.PhaseAnnotation]; set && value != phase.String() {
			invalid = append(invalid, name)
		}
	}
	for _, h := range hosts {
		if !h.isUp() {
			down = append(down, h.name)
			continue
		}
		phase := sitepower.Nodes
		if h.isPeer() {
			phase = sitepower.Peers
		}
		subjects[phase] = append(subjects[phase], h.name)
		if h.target == nil {
			manual = append(manual, h.name)
		}
	}
	subjects[sitepower.Snapshot] = subjects[sitepower.Peers]

	var plan powerapi.PoweroffPlan
	for phase := range sitepower.PhaseCount {
		plan.Phases = append(plan.Phases, powerapi.PoweroffPhase{Name: phase.String(), LatestStart: max(schedule[phase], 0), Subjects: summarize(subjects[phase])})
	}
	note := func(text string, names []string) {
		if len(names) > 0 {
			plan.Notes = append(plan.Notes, text+": "+summarize(names))
		}
	}
	note("these pods will fail, because their restart policy is not Always", failing)
	note("these pods may be killed before the end of their grace period, unless you raise --deadline", slow)
	note("the annotation "+sitepower.PhaseAnnotation+" is ignored on these pods, because it is not applications, databases or storage", invalid)
	note("these hosts are off or unreachable, and will not be started at power-on", down)
	note("the cluster cannot start these hosts, because this peer found no Machine with a BMC or Wake-on-LAN for them", manual)
	if round := time.Duration(len(hosts)) * requestSpacing; 20*round > schedule[sitepower.PhaseCount] {
		plan.Notes = append(plan.Notes, fmt.Sprintf("contacting all hosts takes about %v, which shortens the time for their pods", round.Round(time.Second)))
	}
	return plan
}

// summarize lists the first few names in alphabetical order.
func summarize(names []string) string {
	names = slices.Sorted(slices.Values(names))
	switch {
	case len(names) == 0:
		return "-"
	case len(names) > maxListedNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), len(names)-maxListedNames)
	}
	return strings.Join(names, ", ")
}
