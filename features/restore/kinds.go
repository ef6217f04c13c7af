package restore

import (
	"strings"
)

// A check predicts what controllers, allocators and admission plugins do after a step has written its object. It adds
// that to the step, or cancels the step.
type check func(*planner, *Step)

// kindRule says when the objects of a kind are restored, and what is checked first.
type kindRule struct {
	phase  phase
	checks []check
}

func restoreIn(p phase, checks ...check) kindRule { return kindRule{p, checks} }

// transientKinds describe the running cluster or ask it for a single action, so they are never restored.
var transientKinds = []string{
	"Event", "Event.events.k8s.io", "Lease.coordination.k8s.io", "LeaseCandidate.coordination.k8s.io",
	"CSIStorageCapacity.storage.k8s.io", "PodCertificateRequest.certificates.k8s.io",
	"Eviction.lifecycle.k8s.io", "EvictionRequest.lifecycle.k8s.io",
}

// builtinKinds has every other built-in kind that a namespace can hold.
var builtinKinds = map[string]kindRule{
	kindNamespace: restoreIn(phaseNamespace, checkPodSecurityLevel),
	kindAccount:   restoreIn(phaseAccounts, checkServiceAccount),

	kindClaim:  restoreIn(phaseData, checkVolume),
	kindSecret: restoreIn(phaseData, checkSecret),
	kindPolicy: restoreIn(phaseData, checkNetworkPolicy),

	kindConfigMap:                    restoreIn(phaseConfiguration, checkConfigMap),
	kindService:                      restoreIn(phaseConfiguration, checkExternalIPs, checkClusterIPsAndNodePorts, checkLoadBalancerAddresses),
	kindAutoscaler:                   restoreIn(phaseConfiguration, checkAutoscaler),
	kindRevision:                     restoreIn(phaseConfiguration, checkAdoptedByOthers),
	"Endpoints":                      restoreIn(phaseConfiguration, checkEndpoints),
	"EndpointSlice.discovery.k8s.io": restoreIn(phaseConfiguration, checkEndpoints),
	"Role.rbac.authorization.k8s.io": restoreIn(phaseConfiguration, checkRole),
	kindRoleBinding:                  restoreIn(phaseConfiguration, checkRoleBinding),
	"ResourceClaim.resource.k8s.io":  restoreIn(phaseConfiguration, checkResourceClaim),
	kindBudget:                       restoreIn(phaseConfiguration, checkDisruptionBudget),

	// These have no effect until a pod refers to them.
	"PodTemplate":                           restoreIn(phaseConfiguration),
	"ResourceClaimTemplate.resource.k8s.io": restoreIn(phaseConfiguration),
	"Workload.scheduling.k8s.io":            restoreIn(phaseConfiguration),
	kindPodGroup:                            restoreIn(phaseConfiguration),
	kindCompositePodGroup:                   restoreIn(phaseConfiguration),

	kindLimitRange: restoreIn(phaseLimits, checkLimitRange),
	kindQuota:      restoreIn(phaseLimits, checkQuota),

	kindPod:                   restoreIn(phaseWorkloads, checkPod, checkAdoptedByOthers, checkPodAccount),
	kindJob:                   restoreIn(phaseWorkloads, checkJob, checkAdoptsOthers, checkPodAccount),
	kindCronJob:               restoreIn(phaseWorkloads, checkJobHistory, checkMissedRuns, checkPodAccount),
	kindDaemonSet:             restoreIn(phaseWorkloads, checkAdoptsOthers, checkPodAccount),
	kindDeployment:            restoreIn(phaseWorkloads, checkAdoptsOthers, checkPaused, checkPodAccount),
	kindReplicaSet:            restoreIn(phaseWorkloads, checkAdoptedByOthers, checkAdoptsOthers, checkPodAccount),
	kindReplicationController: restoreIn(phaseWorkloads, checkAdoptsOthers, checkPodAccount),
	kindStatefulSet:           restoreIn(phaseWorkloads, checkScaleDown, checkRetentionPolicy, checkAdoptsOthers, checkSkippedClaims, checkPodAccount),

	"Ingress.networking.k8s.io": restoreIn(phaseAfterWorkloads, checkIngress),
}

func ruleFor(o *object) kindRule {
	kind := refOf(o).Kind
	if rule, found := builtinKinds[kind]; found {
		return rule
	}
	switch {
	case strings.HasSuffix(o.GetKind(), "NetworkPolicy"), kind == "NetworkSet.crd.projectcalico.org": // They belong to another CNI.
		return restoreIn(phaseData, checkNetworkPolicy)
	case strings.HasSuffix(kind, ".security.istio.io"), strings.HasSuffix(kind, ".policy.linkerd.io"):
		// A service mesh validates its policies with a webhook that may be among the workloads, so they cannot be in phaseData.
		return restoreIn(phaseConfiguration, checkNetworkPolicy)
	case kind == "Policy.kyverno.io", strings.HasSuffix(kind, ".policies.kyverno.io"), strings.HasSuffix(kind, ".policies.kubewarden.io"):
		return restoreIn(phasePolicies, checkCustomResource)
	}
	return restoreIn(phaseAfterWorkloads, checkCustomResource)
}

func checkCustomResource(p *planner, s *Step) {
	target := p.live.objects[Ref{kindStatefulSet, text(s.saved, "spec", "scaleTargetRef", "name")}]
	switch {
	case s.Action == Create && strings.HasSuffix(s.Kind, "snapshot.storage.k8s.io"):
		s.cancel("a new %[1]s would not have the old data: if its %[1]sContent was retained, create a %[1]s from that", s.saved.GetKind())
	case target != nil && deletesClaimsWhenScaled(target) && s.changes("spec"): // It is an autoscaler, such as KEDA's.
		s.cancelAutoscaler(target)
	case s.Action == Revert:
		s.Note = "its operator acts on the old values, and may scale down or downgrade"
	}
}

func checkConfigMap(_ *planner, s *Step) {
	if s.Action == Revert && s.changes("data") {
		s.Note = "pods that read it only when they start need a restart"
	}
}

func checkResourceClaim(_ *planner, s *Step) {
	if s.Action == Create && field(s.saved, "status", "allocation") != nil {
		s.warn("its devices were released, and it may get others: check any data that was on them")
	}
}

func checkIngress(_ *planner, s *Step) {
	if s.Action == Create && text(s.saved, "spec", "ingressClassName") == "" && s.saved.GetAnnotations()["kubernetes.io/ingress.class"] == "" {
		s.Note = "it has no class, so it gets the default IngressClass if there is one"
	}
}
