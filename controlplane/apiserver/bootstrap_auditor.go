package apiserver

import (
	"maps"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/metrics/pkg/apis/metrics"

	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
)

// auditedCoreResources leaves out Secrets, and the subresources through which a GET reaches into a pod or a node: exec,
// attach, portforward, proxy and a node's log.
var auditedCoreResources = []string{
	"componentstatuses", "configmaps", "endpoints", "events", "limitranges", "namespaces", "namespaces/status", "nodes", "nodes/status",
	"persistentvolumeclaims", "persistentvolumeclaims/status", "persistentvolumes", "persistentvolumes/status",
	"pods", "pods/ephemeralcontainers", "pods/log", "pods/resize", "pods/status", "podtemplates",
	"replicationcontrollers", "replicationcontrollers/scale", "replicationcontrollers/status", "resourcequotas", "resourcequotas/status",
	"serviceaccounts", "services", "services/status",
}

// auditorRoles returns tripod:auditor, which nobody has by default, and its part for the built-in resources. The leader
// maintains the part for custom resources.
func auditorRoles() []rbacv1.ClusterRole {
	groups := map[string]bool{"apiextensions.k8s.io": true, "apiregistration.k8s.io": true, metrics.GroupName: true}
	for _, version := range legacyscheme.Scheme.PrioritizedVersionsAllGroups() {
		groups[version.Group] = true
	}
	delete(groups, "")
	read := []string{"get", "list", "watch"}
	return []rbacv1.ClusterRole{{
		ObjectMeta: meta("tripod:auditor"),
		AggregationRule: &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{
			{MatchLabels: map[string]string{auditpolicy.AuditorLabel: "true"}},
		}},
	}, {
		ObjectMeta: partOfAuditor("tripod:auditor:built-in"),
		Rules: []rbacv1.PolicyRule{
			{Verbs: read, APIGroups: []string{""}, Resources: auditedCoreResources},
			{Verbs: read, APIGroups: slices.Sorted(maps.Keys(groups)), Resources: []string{"*"}},
			{Verbs: []string{"get"}, NonResourceURLs: []string{auditpolicy.SearchPath, "/metrics"}},
		},
	}}
}

func partOfAuditor(name string) metav1.ObjectMeta {
	m := meta(name)
	m.Labels[auditpolicy.AuditorLabel] = "true"
	return m
}
