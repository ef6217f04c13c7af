package restore

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// protectedNamespaces hold Tripod's own objects, such as join tokens, the records of applications and the nodes' Leases.
var protectedNamespaces = []string{metav1.NamespaceSystem, metav1.NamespacePublic, corev1.NamespaceNodeLease}

// protectedClusterResources are the cluster-scoped resources that Tripod writes for its hosts and volumes.
var protectedClusterResources = []string{"nodes", "csinodes", "certificatesigningrequests", "persistentvolumes", "volumeattachments"}

const (
	// ownWritesCondition names the match condition by which a policy or webhook skips Tripod's cluster-scoped writes.
	ownWritesCondition = "tripod.dev/own-writes"
	// ownWritesExpression is false if a node, a joining host or a controller writes a cluster-scoped object.
	ownWritesExpression = `request.?namespace.orValue("") != "" || !(` + isControllerRequest +
		` || request.userInfo.groups.exists(g, g in ["system:nodes", "system:bootstrappers"]))`
	// maxMatchConditions is the API's limit.
	maxMatchConditions = 64
)

// exemptSystemNamespaces narrows a cluster-wide policy or webhook, so that it cannot reject or cut off Tripod's own objects.
// The exceptions that it has were written for the components of the old cluster.
func (p *importPlanner) exemptSystemNamespaces(s *Step) {
	var exempted []string
	switch o := s.saved; s.Kind {
	case kindValidatingBinding, kindMutatingBinding:
		policy := p.old.find(policyKey(o))
		if policy == nil {
			return
		}
		if slices.ContainsFunc(items(policy, "spec", "matchConstraints", "resourceRules"), matchesKubernetesGroup) {
			exempted = p.selectedSystemNamespaces(func(namespace *object) bool { return p.old.appliesTo(o, namespace) })
			excludeNamespaces(o, exempted, "spec", "matchResources", "namespaceSelector")
		}
	case kindClusterPolicy:
		path := []string{"spec", "subject", "namespaces"}
		if field(o, "spec", "subject", "pods") != nil {
			path = []string{"spec", "subject", "pods", "namespaceSelector"}
		}
		exempted = p.selectedSystemNamespaces(func(namespace *object) bool { return p.old.appliesTo(o, namespace) })
		excludeNamespaces(o, exempted, path...)
	default:
		for _, fields := range items(o, "webhooks") {
			webhook := &object{Object: fields}
			if !slices.ContainsFunc(items(webhook, "rules"), matchesKubernetesGroup) {
				continue
			}
			selects := func(namespace *object) bool { return selectorMatches(section(webhook, "namespaceSelector"), namespace) }
			selected := p.selectedSystemNamespaces(selects)
			excludeNamespaces(webhook, selected, "namespaceSelector")
			exempted = append(exempted, selected...)
		}
	}
	if slices.Sort(exempted); len(exempted) > 0 {
		s.warn("its copy exempts %s, where it could block Tripod's own objects: make the same change in its chart or manifest",
			strings.Join(slices.Compact(exempted), ", "))
	}
}

// exemptOwnWrites makes an admission policy or webhook skip the cluster-scoped objects that Tripod writes, which no namespace
// selector can exempt. It could otherwise keep the nodes from registering or reporting, and volumes from being provisioned.
func exemptOwnWrites(s *Step) {
	var matching []map[string]any
	if slices.ContainsFunc(items(s.saved, "spec", "matchConstraints", "resourceRules"), matchesProtectedClusterResource) {
		matching = append(matching, section(s.saved, "spec"))
	}
	for _, webhook := range items(s.saved, "webhooks") {
		if slices.ContainsFunc(items(&object{Object: webhook}, "rules"), matchesProtectedClusterResource) {
			matching = append(matching, webhook)
		}
	}
	isChanged := false
	for _, fields := range matching {
		conditions := items(&object{Object: fields}, "matchConditions")
		switch {
		case slices.ContainsFunc(conditions, func(c map[string]any) bool { return c["name"] == ownWritesCondition }):
		case len(conditions) >= maxMatchConditions:
			s.warn("it applies to Nodes or volumes, and has no room for a match condition that exempts Tripod: merge two of its conditions")
		default:
			all, _ := fields["matchConditions"].([]any)
			fields["matchConditions"] = append(all, map[string]any{"name": ownWritesCondition, "expression": ownWritesExpression})
			isChanged = true
		}
	}
	if isChanged {
		s.warn("its copy skips the cluster-wide objects that nodes and controllers write, such as Nodes and PersistentVolumes: "+
			"add its match condition %s to its chart or manifest too", ownWritesCondition)
	}
}

// selectedSystemNamespaces tests the protected namespaces with the labels that they have in this cluster.
func (p *importPlanner) selectedSystemNamespaces(selects func(namespace *object) bool) (names []string) {
	for _, name := range protectedNamespaces {
		plain := &object{}
		plain.SetLabels(map[string]string{corev1.LabelMetadataName: name})
		if selects(cmp.Or(p.own[objectKey{Ref: Ref{kindNamespace, name}}], plain)) {
			names = append(names, name)
		}
	}
	return names
}

// excludeNamespaces adds a requirement to the namespace selector at a path, which need not exist.
func excludeNamespaces(o *object, names []string, path ...string) {
	if len(names) == 0 {
		return
	}
	selector := o.Object
	for _, key := range path {
		next, isMap := selector[key].(map[string]any)
		if !isMap {
			next = map[string]any{}
			selector[key] = next
		}
		selector = next
	}
	var values []any
	for _, name := range names {
		values = append(values, name)
	}
	requirements, _ := selector["matchExpressions"].([]any)
	selector["matchExpressions"] = append(requirements, map[string]any{
		"key": corev1.LabelMetadataName, "operator": string(metav1.LabelSelectorOpNotIn), "values": values,
	})
}

func matchesKubernetesGroup(rule map[string]any) bool {
	return slices.ContainsFunc(texts(&object{Object: rule}, "apiGroups"), func(group string) bool { return group == "*" || isKubernetesGroup(group) })
}

func matchesProtectedClusterResource(rule map[string]any) bool {
	if !matchesKubernetesGroup(rule) || rule["scope"] == "Namespaced" {
		return false
	}
	return slices.ContainsFunc(texts(&object{Object: rule}, "resources"), func(pattern string) bool {
		resource, _, _ := strings.Cut(pattern, "/")
		return resource == "*" || slices.Contains(protectedClusterResources, resource)
	})
}

// warnOfResidents warns of a cluster-wide policy that would also restrict applications for which it was not written.
func (p *importPlanner) warnOfResidents(s *Step) {
	i := slices.IndexFunc(p.residents, func(namespace *object) bool { return p.old.appliesTo(s.saved, namespace) })
	if i >= 0 {
		s.warn("it also applies to namespaces that are not imported, such as %s: narrow its selector in the old cluster, "+
			"or leave it out with --exclude", p.residents[i].GetName())
	}
}

// isResident is false for the namespaces that every cluster has.
func (p *importPlanner) isResident(namespace *object) bool {
	name := namespace.GetName()
	isCopied := p.old.find(keyOf(namespace)) != nil && p.isImported(name)
	return !isCopied && importState(namespace) == "" && namespace.GetDeletionTimestamp() == nil &&
		name != metav1.NamespaceDefault && !isSystemNamespace(name)
}
