package timeline

import (
	"slices"
	"strings"
)

// viewableResources are the resources whose changes a namespace's members see. The role view can list all of them,
// unlike Secrets and Roles.
var viewableResources = []string{
	"pods", "deployments", "replicasets", "statefulsets", "daemonsets", "jobs", "cronjobs", "horizontalpodautoscalers",
	"poddisruptionbudgets", "services", "ingresses", "networkpolicies", "persistentvolumeclaims", "configmaps",
}

// ForNamespace returns copies of the entries that a member of the namespace with this UID may see, in their order.
// Entries of an earlier namespace with the same name are not among them. The copies name no ServiceAccount of another
// namespace.
func ForNamespace(entries []Entry, namespaceUID string) []Entry {
	var visible []Entry
	for _, e := range entries {
		if namespaceUID != "" && e.NamespaceUID == namespaceUID && visibleToMembers(e) {
			e.User = hideForeignAccount(e.User, e.Namespace)
			visible = append(visible, e)
		}
	}
	return visible
}

func visibleToMembers(e Entry) bool {
	if e.Kind == KindChange || e.Kind == KindAutomation {
		resource, _, _ := strings.Cut(e.Object, " ")
		return slices.Contains(viewableResources, resource)
	}
	return e.Kind.fromWorkloads() || e.Kind == KindEviction || e.Kind == KindOOM
}

// hideForeignAccount also covers "USER as ACCOUNT", which stands for impersonation.
func hideForeignAccount(user, namespace string) string {
	const prefix = "system:serviceaccount:"
	if strings.Count(user, prefix) != strings.Count(user, prefix+namespace+":") {
		return "a ServiceAccount of another namespace"
	}
	return user
}
