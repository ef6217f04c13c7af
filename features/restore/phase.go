package restore

import "cmp"

// A phase is a group of steps. Phases run in the order of the constants.
type phase int

const (
	phaseNamespace phase = iota
	// phaseLimits has the quotas and LimitRanges. They come first, so that a restore that is killed leaves nothing unlimited.
	phaseLimits
	// phaseAccounts precedes the Secrets, because the token of a missing ServiceAccount is deleted.
	phaseAccounts
	// phaseData must succeed before workloads start. They would otherwise create empty volumes and new passwords, or run
	// without isolation.
	phaseData
	phaseConfiguration
	// phasePods has the pods without a controller. They precede the policies, which could reject or change them.
	phasePods
	// phasePolicies has the namespace's admission policies and their parameters. They must be in effect before workloads start.
	phasePolicies
	// phaseWebhooks has the workloads that serve a webhook which the other workloads have to pass.
	phaseWebhooks
	phaseWorkloads
	// phaseAfterWorkloads has Ingresses and custom resources, whose webhooks often run in their own namespace.
	phaseAfterWorkloads
	// phaseFinalPolicies has the parameters of policies that do not restrict what controllers create.
	phaseFinalPolicies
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

// quotaRank puts ReplicaSets and Jobs first, because those of Deployments and CronJobs could use up their quota.
func (s *Step) quotaRank() int {
	if s.writes() && (s.Kind == kindReplicaSet || s.Kind == kindJob) {
		return -1
	}
	return 0
}

// mustFollow reports whether the step could take an address or a volume that another step needs back.
func (s *Step) mustFollow(other *Step) bool {
	return s.Kind == other.Kind && s.allocation > max(other.allocation, allocatesNothing)
}
