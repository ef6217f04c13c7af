package controllerauth

import (
	"strings"

	certv1 "k8s.io/api/certificates/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

// Role holds the permissions that a controller needs beyond upstream's role, or all of them if upstream has none.
type Role struct {
	Controller string
	Cluster    []rbacv1.PolicyRule // granted in all namespaces
	KubeSystem []rbacv1.PolicyRule // granted in kube-system only
}

// ServiceAccount returns the name of the ServiceAccount in kube-system that the role is bound to.
func (r Role) ServiceAccount() string { return serviceAccounts[r.Controller] }

// Roles returns the supplementary roles. Reads from the shared informer caches need no rule.
func Roles() []Role {
	const (
		core       = ""
		storage    = "storage.k8s.io"
		snapshots  = "snapshot.storage.k8s.io"
		extensions = "apiextensions.k8s.io"
		policies   = "policy.networking.k8s.io"
		network    = "network.tripod.dev"
	)
	type rules = []rbacv1.PolicyRule
	events := rule("create patch", core, "events")
	// RBAC cannot restrict the verb create to a name.
	createCRDs := rule("create", extensions, "customresourcedefinitions")
	createConfigMaps := rule("create", core, "configmaps")
	readBMCPasswords := rule("get", core, "secrets", "bmc-passwords")
	return []Role{
		// The controller marks iSCSI volumes as attached itself, because they have no external attacher.
		{Controller: "attachdetach", Cluster: rules{rule("update", storage, "volumeattachments/status")}},
		{Controller: "autoscaler", Cluster: rules{
			events,
			rule("get list watch", "tripod.dev", "machines"),
			rule("update", "tripod.dev", "machines/status"),
			rule("get update", core, "nodes"),
			rule("list delete", core, "pods"),
			rule("create", core, "pods/eviction"),
			rule("list", network, "bgppeers"),
		}, KubeSystem: rules{
			createConfigMaps,
			rule("get", core, "configmaps", "cluster-autoscaler-settings"),
			rule("update delete", core, "configmaps", "cluster-autoscaler-status"),
		}},
		{Controller: "clock", KubeSystem: rules{createConfigMaps, rule("get update", core, "configmaps", "controld-clock")}},
		{Controller: "cloudnode", Cluster: rules{
			events,
			rule("get list watch", "tripod.dev", "machines"),
			rule("update delete", core, "nodes"),
		}, KubeSystem: rules{readBMCPasswords}},
		{Controller: "clusternetworkpolicy", Cluster: rules{
			events, createCRDs,
			rule("get list watch update", extensions, "customresourcedefinitions", "clusternetworkpolicies."+policies),
			rule("list watch", policies, "clusternetworkpolicies"),
			rule("patch", policies, "clusternetworkpolicies/status"),
		}},
		// Unlike upstream's, this approver decides on the serving certificates of nodes.
		{Controller: "csr", Cluster: rules{
			rule("approve", certv1.GroupName, "signers", certv1.KubeletServingSignerName),
			rule("get", core, "nodes"),
			rule("list", "networking.k8s.io", "servicecidrs"),
		}},
		{Controller: "diskprovisioner", Cluster: rules{
			events,
			rule("get create", core, "nodes/proxy"),
			rule("get", core, "namespaces", "kube-system"),
			rule("get list create update delete", core, "persistentvolumes"),
			rule("get list update", core, "persistentvolumeclaims"),
			rule("update", core, "persistentvolumeclaims/status"),
			rule("create", storage, "csidrivers"),
			rule("list create", storage, "storageclasses"),
			rule("get", snapshots, "volumesnapshots"),
			rule("get list create", snapshots, "volumesnapshotclasses"),
			rule("get list watch create patch", snapshots, "volumesnapshotcontents"),
			rule("patch", snapshots, "volumesnapshotcontents/status"),
		}, KubeSystem: rules{rule("create update delete", storage, "csistoragecapacities")}},
		{Controller: "job", Cluster: rules{rule("get", core, "pods")}},
		{Controller: "kubedns", KubeSystem: rules{
			rule("create", core, "services"),
			rule("update", core, "services", "kube-dns"),
			rule("list", "discovery.k8s.io", "endpointslices"),
		}},
		// The cleaner lists token Secrets on each run instead of caching all Secrets.
		{Controller: "legacytokencleaner", Cluster: rules{rule("list", core, "secrets")}},
		{Controller: "loadbalancer", Cluster: rules{
			events, createCRDs,
			rule("get update", extensions, "customresourcedefinitions", "addresspools."+network, "bgppeers."+network),
			rule("get list watch create update", network, "addresspools"),
			rule("update", network, "addresspools/status"),
			rule("list watch", network, "bgppeers"),
			rule("get", core, "services"),
			rule("patch", core, "services/status"),
		}},
		{Controller: "machinepower", Cluster: rules{
			events, createCRDs,
			rule("get update", extensions, "customresourcedefinitions", "machines.tripod.dev"),
			rule("get list watch", "tripod.dev", "machines"),
			rule("update", "tripod.dev", "machines/status"),
			rule("get update", core, "nodes"),
			rule("list", core, "pods"),
		}, KubeSystem: rules{readBMCPasswords}},
		{Controller: "nodeipam", KubeSystem: rules{createConfigMaps, rule("get update", core, "configmaps", "kubeadm-config")}},
		{Controller: "rootca", Cluster: rules{rule("list watch", core, "configmaps", "kube-root-ca.crt")}},
		{Controller: "storageversionmigration", Cluster: rules{rule("get", "storagemigration.k8s.io", "storageversionmigrations")}},
		{Controller: "volumeexpansion", Cluster: rules{rule("update", core, "persistentvolumeclaims")}},
	}
}

// rule allows space-separated verbs on a resource, for the given object names or, without any, for all objects.
func rule(verbs, group, resource string, names ...string) rbacv1.PolicyRule {
	return rbacv1.PolicyRule{Verbs: strings.Fields(verbs), APIGroups: []string{group}, Resources: []string{resource}, ResourceNames: names}
}
