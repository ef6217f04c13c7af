package namespacerestore

import "cmp"

// A phase is a group of steps. Phases run in the order of the constants.
type phase int

const (
	phaseNamespace phase = iota
	// phaseAccounts precedes the Secrets, because the token of a missing ServiceAccount is deleted.
	phaseAccounts
	// phaseData must succeed before workloads start. They would otherwise create empty volumes and new passwords, or run
	// without isolation.
	phaseData
	phaseConfiguration
	// phaseBeforePods lowers the Pod Security level for saved pods that were admitted before it was set.
	phaseBeforePods
	// phasePods has the pods without a controller. They precede the limits, which could reject or change them.
	phasePods
	// phaseLimits has what restricts the objects that controllers create. It must be in effect before workloads start.
	phaseLimits
	// phaseWebhooks has the workloads that serve a webhook which the other workloads have to pass.
	phaseWebhooks
	phaseWorkloads
	// phaseAfterWorkloads has Ingresses and custom resources, whose webhooks often run in their own namespace.
	phaseAfterWorkloads
	// phaseFinalLimits has the limits that would have rejected a saved object of the phases since phaseLimits.
	phaseFinalLimits
	phaseNone
)

func (s *Step) phase() phase {
	switch {
	case !s.writes():
		return phaseNone
	case s.movedTo != nil:
		return *s.movedTo
	case s.Kind == kindPod:
		return phasePods
	}
	return ruleFor(s.saved).phase
}

// writesWorkload reports whether the step writes a pod, or an object whose controller creates pods.
func (s *Step) writesWorkload() bool { return s.writes() && ruleFor(s.saved).phase == phaseWorkloads }

// allocation orders the steps of a phase, so that no allocator gives away what a later step needs back.
type allocation int

const (
	// releasesPorts is for a reverted Service.
	releasesPorts allocation = iota - 1
	allocatesNothing
	// allocatesAtRandom is for a new cluster IP or node port.
	allocatesAtRandom
	// allocatesFirstFree is for a new load balancer address or volume.
	allocatesFirstFree
)

func compareSteps(a, b *Step) int {
	return cmp.Or(cmp.Compare(a.phase(), b.phase()), cmp.Compare(a.allocation, b.allocation), cmp.Compare(a.quotaRank(), b.quotaRank()))
}

// quotaRank puts ReplicaSets and Jobs first, because those of Deployments and CronJobs could use up their quota. It puts
// quotas last.
func (s *Step) quotaRank() int {
	switch {
	case s.writes() && (s.Kind == kindReplicaSet || s.Kind == kindJob):
		return -1
	case s.writes() && s.Kind == kindQuota:
		return 1
	}
	return 0
}

// mustFollow reports whether the step could take an address or a volume that another step needs back.
func (s *Step) mustFollow(other *Step) bool {
	return s.Kind == other.Kind && s.allocation > max(other.allocation, allocatesNothing)
}
