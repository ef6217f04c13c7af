package peer

import (
	"cmp"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/whatif/report"
)

const maxImpacts = 300

var worstOutcomeFirst = []report.Outcome{report.Stops, report.Unknown, report.Interrupted, report.Survives}

func predictionOf(host report.Host, checked time.Time) *consoleapi.Prediction {
	p := &consoleapi.Prediction{Checked: checked, QuorumSurvives: host.Quorum.Survives}
	if host.NotFencedBecause != "" {
		p.Notes = append(p.Notes, "The node would not be fenced: "+host.NotFencedBecause)
	}
	if host.CephProblem != "" {
		p.Notes = append(p.Notes, "Volumes on Ceph are at risk: "+host.CephProblem)
	}
	for _, i := range slices.Concat(host.Workloads, host.Services) {
		p.Impacts = append(p.Impacts, consoleapi.Impact{
			Kind: i.Kind, Namespace: i.Namespace, Name: i.Name, Outcome: string(i.Outcome), AfterSeconds: i.AfterSeconds, Message: i.Message,
		})
	}
	for _, pod := range host.Pods {
		if pod.Outcome != report.Moves { // Its message says why its workload does not recover.
			p.Impacts = append(p.Impacts, consoleapi.Impact{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, Outcome: string(pod.Outcome), Message: pod.Message})
		}
	}
	rank := func(i consoleapi.Impact) int { return slices.Index(worstOutcomeFirst, report.Outcome(i.Outcome)) }
	slices.SortStableFunc(p.Impacts, func(x, y consoleapi.Impact) int { return cmp.Compare(rank(x), rank(y)) })
	if p.More = max(0, len(p.Impacts)-maxImpacts); p.More > 0 {
		p.Impacts = p.Impacts[:maxImpacts]
	}
	return p
}
