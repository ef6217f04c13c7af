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
	phaseWorkloads
	// phaseAfterWorkloads has Ingresses and custom resources, whose webhooks often run in their own namespace.
	phaseAfterWorkloads
	// phaseQuotas is last, because a new ResourceQuota rejects objects until its usage has been computed.
	phaseQuotas
	phaseNone
)

func (s *Step) phase() phase {
	if !s.writes() {
		return phaseNone
	}
	if s.Action == Revert && (s.Kind == kindQuota || s.Kind == kindLimitRange) { // The current limits may reject the rest.
		return phaseNamespace
	}
	return ruleFor(s.saved).phase
}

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
	return cmp.Or(cmp.Compare(a.phase(), b.phase()), cmp.Compare(a.allocation, b.allocation))
}

// mustFollow reports whether the step could take an address or a volume that another step needs back.
func (s *Step) mustFollow(other *Step) bool {
	return s.Kind == other.Kind && s.allocation > max(other.allocation, allocatesNothing)
}
