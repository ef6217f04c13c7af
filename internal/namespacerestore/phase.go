package namespacerestore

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
	// phaseWorkloads precedes the custom resources, whose webhooks may run in this namespace.
	phaseWorkloads
	phaseCustomResources
	// phaseQuotas is last, because a new ResourceQuota rejects objects until its usage has been computed.
	phaseQuotas
	phaseNone
)

func (s *Step) phase() phase {
	if !s.writes() {
		return phaseNone
	}
	if s.Action == Revert && (s.Kind == "ResourceQuota" || s.Kind == "LimitRange") { // The current limits may reject the rest.
		return phaseNamespace
	}
	switch s.Kind {
	case kindNamespace:
		return phaseNamespace
	case "ServiceAccount":
		return phaseAccounts
	case kindClaim, kindSecret, kindPolicy:
		return phaseData
	case kindPod, kindJob, "CronJob.batch", "DaemonSet.apps", "Deployment.apps", "ReplicaSet.apps", kindStatefulSet, "ReplicationController":
		return phaseWorkloads
	case "ResourceQuota":
		return phaseQuotas
	}
	if isCustomResource(s.saved) {
		return phaseCustomResources
	}
	return phaseConfiguration
}
