package storespace

import (
	"math"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// allowance is what a write may add to the store under pressure.
type allowance struct {
	create bool
	// growth is the number of bytes by which an object may grow in total while the pressure stays the same.
	growth int
	// priority exempts the write from the rate limit that ordinary clients share.
	priority bool
}

var (
	// startupResources have objects that the API server must create before it becomes ready.
	startupResources = []string{
		"clusterroles.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io",
		"roles.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io",
		"flowschemas.flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io",
		"ipaddresses.networking.k8s.io", "servicecidrs.networking.k8s.io", "priorityclasses.scheduling.k8s.io",
		"apiservices.apiregistration.k8s.io", "leases.coordination.k8s.io",
	}
	// essentialResources keep nodes in the cluster, and existing pods in their Services and on their volumes.
	essentialResources = []string{
		"nodes", "leases.coordination.k8s.io", "certificatesigningrequests.certificates.k8s.io", "endpoints",
		"endpointslices.discovery.k8s.io", "csinodes.storage.k8s.io", "volumeattachments.storage.k8s.io",
	}
)

// ordinaryAllowance leaves room for a changed number or timestamp, and for the managed fields of `kubectl scale`.
func ordinaryAllowance(level pressure) allowance {
	if level == reserveUsed {
		return allowance{growth: 256}
	}
	return allowance{growth: 1 << 10}
}

// allowanceFor returns the allowance of a Kubernetes request. No user is exempt, because controllers create objects
// for any client, and act as the API server in the legacy security profile.
func allowanceFor(level pressure, who user.Info, info *request.RequestInfo) allowance {
	resource, system := groupResource(info).String(), isSystem(who)
	status := info.Subresource == "status" || info.Subresource == "binding"
	a := ordinaryAllowance(level)
	a.priority = system
	switch {
	case info.Verb == "delete", info.Verb == "deletecollection":
		return allowance{growth: math.MaxInt, priority: true}
	case who.GetName() == user.APIServerUser && slices.Contains(startupResources, resource),
		system && level == atLimit && slices.Contains(essentialResources, resource):
		a.create, a.growth = true, math.MaxInt
	case status && level == atLimit:
		a.growth = 64 << 10
	case system && (status || slices.Contains(essentialResources, resource)):
		a.growth = 4 << 10
	}
	return a
}

// isSystem reports whether the user is a node, a part of the control plane, or a ServiceAccount in kube-system.
func isSystem(who user.Info) bool {
	name := who.GetName()
	return name == user.APIServerUser || name == user.KubeControllerManager || name == user.KubeScheduler ||
		strings.HasPrefix(name, "system:serviceaccount:kube-system:") || slices.Contains(who.GetGroups(), user.NodesGroup)
}
