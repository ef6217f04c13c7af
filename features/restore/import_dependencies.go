package restore

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// Helm sets these annotations on every object of a release.
const (
	helmReleaseKey   = "meta.helm.sh/release-name"
	helmNamespaceKey = "meta.helm.sh/release-namespace"
)

// helmRelease returns the release that an object belongs to or is a record of. Its name is empty if there is none.
func helmRelease(o *object) types.NamespacedName {
	if name, revision := helmRevision(o); revision > 0 {
		return types.NamespacedName{Namespace: o.GetNamespace(), Name: name}
	}
	annotations := &object{Object: section(o, "metadata", "annotations")}
	return types.NamespacedName{Namespace: text(annotations, helmNamespaceKey), Name: text(annotations, helmReleaseKey)}
}

// dependencySet collects what the imported objects of a namespace need. convert adds StorageClasses, volumes and address pools.
type dependencySet struct {
	old        oldCluster
	components *builtInObjects
	namespace  *object
	// takesRules is true if the namespace brings the cluster-wide policies along that apply to it.
	takesRules bool

	seen             map[*object]bool
	groups, releases map[string]bool
	aggregations     []map[string]any
	// usesDefault has the kinds of the classes that some object leaves to the cluster's default.
	usesDefault map[string]bool
	found       []*object
}

func (p *importPlanner) newDependencySet(namespace *object) *dependencySet {
	return &dependencySet{
		old: p.old, components: p.components, namespace: namespace,
		seen: map[*object]bool{}, groups: map[string]bool{}, releases: map[string]bool{}, usesDefault: map[string]bool{},
	}
}

// sharedObjects returns the objects that a namespace other than their own can need without naming them.
func (old oldCluster) sharedObjects() (shared []*object) {
	for _, namespace := range slices.Sorted(maps.Keys(old)) {
		for _, o := range old[namespace].sortedObjects() {
			if release := helmRelease(o); namespace == "" || namespace == metav1.NamespaceSystem || release.Name != "" && release.Namespace != namespace {
				shared = append(shared, o)
			}
		}
	}
	return shared
}

// complete returns all that the objects need: what they name, and the candidates that belong to them.
func (d *dependencySet) complete(objects, candidates []*object) []*object {
	d.follow(objects)
	for before := -1; before != len(d.found); {
		before = len(d.found)
		for _, o := range candidates {
			switch {
			case d.seen[o]:
			case d.components.replacement[o] != "" && !isRoleBinding(o):
			case d.needs(o):
				d.add(o)
			case refOf(o).Kind == kindClusterRole && anySelectorMatches(d.aggregations, o):
				d.addObject(o) // Otherwise the role edit would bring the custom resources of every operator along.
			}
		}
	}
	return slices.SortedFunc(slices.Values(d.found), func(a, b *object) int { return cmp.Compare(idOf(a), idOf(b)) })
}

// follow returns the further objects that the given ones name, directly or not.
func (d *dependencySet) follow(objects []*object) []*object {
	before := len(d.found)
	for _, o := range objects {
		d.seen[o] = true
	}
	for _, o := range objects {
		d.addGroups(o)
		d.addReferences(o)
	}
	return slices.Clone(d.found[before:])
}

func (d *dependencySet) add(o *object) {
	if o != nil && !d.components.isCertain(o) {
		d.addGroups(o)
		d.addObject(o)
	}
}

func (d *dependencySet) addObject(o *object) {
	if kind := refOf(o).Kind; !d.seen[o] && kind != kindNamespace && !slices.Contains(infrastructureKinds, kind) {
		d.seen[o], d.found = true, append(d.found, o)
		d.addReferences(o)
	}
}

// addGroups records the API groups that an object uses. An operator needs its CRDs even if they have no objects.
func (d *dependencySet) addGroups(o *object) {
	d.groups[o.GroupVersionKind().Group] = true
	d.groups[(&object{Object: section(o, "spec", "paramKind")}).GroupVersionKind().Group] = true
	if refOf(o).Kind == kindClusterRole && slices.Contains([]string{"admin", "edit", "view"}, o.GetName()) {
		return
	}
	for _, rule := range items(o, "rules") {
		for _, group := range texts(&object{Object: rule}, "apiGroups") {
			d.groups[group] = true
		}
	}
}

func (d *dependencySet) addReferences(o *object) {
	d.groups[o.GroupVersionKind().Group] = true
	if release, revision := helmRevision(o); revision > 0 {
		d.releases[release] = true
	}
	d.aggregations = append(d.aggregations, items(o, "aggregationRule", "clusterRoleSelectors")...)
	if text(o, "roleRef", "kind") == "ClusterRole" && text(o, "roleRef", "name") == "cluster-admin" {
		d.groups["*"] = true
	}
	if isWorkload(o) && text(podTemplate(o), "spec", "priorityClassName") == "" {
		d.usesDefault[kindPriorityClass] = true
	}
	if refOf(o).Kind == kindIngress && text(o, "spec", "ingressClassName") == "" {
		d.usesDefault[kindIngressClass] = true
	}
	for _, owner := range o.GetOwnerReferences() {
		d.add(d.old.get("", schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind().String(), owner.Name))
	}
	for _, key := range d.old.references(o) {
		// A Service is of no use without its pods, which come only with their own namespace.
		isShared := key.namespace == "" || key.namespace == metav1.NamespaceSystem && key.Kind != kindService
		if needed := d.old.find(key); needed != nil && (isShared || key.namespace == d.namespace.GetName()) && !d.old.isRecreated(needed) {
			d.add(needed)
		}
	}
}

// needs reports whether an object belongs to those that were found so far, although none of them names it.
func (d *dependencySet) needs(o *object) bool {
	name := d.namespace.GetName()
	if release := helmRelease(o); release.Namespace == name && d.releases[release.Name] && d.components.replacement[o] == "" {
		return true
	}
	if home := o.GetNamespace(); home != "" && home != name && home != metav1.NamespaceSystem {
		return false
	}
	has := func(key objectKey) bool { return key.namespace == name && d.seen[d.old.find(key)] }
	switch refOf(o).Kind {
	case kindCRD:
		return d.groups["*"] || d.groups[text(o, "spec", "group")]
	case kindClusterRoleBinding, kindRoleBinding:
		return slices.ContainsFunc(serviceAccountsOf(o), func(account objectKey) bool {
			return has(account) || account.namespace == name && account.Name == ""
		})
	case kindMutatingWebhook, kindValidatingWebhook, kindAPIService:
		return slices.ContainsFunc(backends(o), func(b backend) bool { return has(objectKey{b.Namespace, Ref{kindService, b.Name}}) })
	case kindValidatingBinding, kindMutatingBinding:
		return d.takesRules && d.takesPolicyBinding(o)
	case kindClusterPolicy:
		return d.takesRules && d.old.appliesTo(o, d.namespace)
	case kindPriorityClass:
		return d.usesDefault[kindPriorityClass] && field(o, "globalDefault") == true
	case kindIngressClass:
		return d.usesDefault[kindIngressClass] && o.GetAnnotations()["ingressclass.kubernetes.io/is-default-class"] == "true"
	case "Endpoints":
		return has(objectKey{o.GetNamespace(), Ref{kindService, o.GetName()}})
	case kindEndpointSlice:
		return has(objectKey{o.GetNamespace(), Ref{kindService, o.GetLabels()[discoveryv1.LabelServiceName]}})
	case kindClaim:
		return o.GetNamespace() == name && slices.ContainsFunc(d.old.in(name).ofKind(kindStatefulSet), func(set *object) bool {
			return d.seen[set] && isClaimOf(set, o)
		})
	}
	group := o.GroupVersionKind().Group
	return o.GetNamespace() == "" && !isKubernetesGroup(group) && d.groups[group]
}

// takesPolicyBinding keeps a binding together with its parameters, without which it may deny every request.
func (d *dependencySet) takesPolicyBinding(binding *object) bool {
	if home := text(binding, "spec", "paramRef", "namespace"); home != "" && home != metav1.NamespaceSystem {
		return home == d.namespace.GetName()
	}
	return d.old.appliesTo(binding, d.namespace)
}

// appliesTo reports whether a cluster-wide policy or webhook configuration selects a namespace.
func (old oldCluster) appliesTo(o, namespace *object) bool {
	switch refOf(o).Kind {
	case kindValidatingBinding, kindMutatingBinding:
		policy := old.find(policyKey(o))
		return policy != nil && selectorMatches(section(o, "spec", "matchResources", "namespaceSelector"), namespace) &&
			selectorMatches(section(policy, "spec", "matchConstraints", "namespaceSelector"), namespace)
	case kindClusterPolicy:
		return selectorMatches(section(o, "spec", "subject", "namespaces"), namespace) &&
			selectorMatches(section(o, "spec", "subject", "pods", "namespaceSelector"), namespace)
	case kindMutatingWebhook, kindValidatingWebhook:
		return slices.ContainsFunc(items(o, "webhooks"), func(fields map[string]any) bool {
			webhook := &object{Object: fields}
			return selectorMatches(section(webhook, "namespaceSelector"), namespace) && old.in(namespace.GetName()).usesGroupOf(webhook)
		})
	}
	return false
}

// usesGroupOf reports whether a webhook intercepts an API group of the namespace's objects.
func (s *State) usesGroupOf(webhook *object) bool {
	for _, rule := range items(webhook, "rules") {
		groups := texts(&object{Object: rule}, "apiGroups")
		for kind := range s.byKind {
			if _, group, _ := strings.Cut(kind, "."); slices.Contains(groups, group) || slices.Contains(groups, "*") {
				return true
			}
		}
	}
	return false
}

func isClaimOf(set, claim *object) bool {
	return slices.ContainsFunc(items(set, "spec", "volumeClaimTemplates"), func(template map[string]any) bool {
		_, isMember := ordinalOf((&object{Object: template}).GetName()+"-"+set.GetName(), claim.GetName())
		return isMember
	})
}

// backend is a Service that the API server calls. Requests do not fail while an optional one is down.
type backend struct {
	types.NamespacedName
	optional bool
}

// backends returns the Services behind a webhook configuration or an APIService.
func backends(o *object) (found []backend) {
	add := func(service map[string]any, optional bool) {
		if s := (&object{Object: service}); service != nil {
			found = append(found, backend{types.NamespacedName{Namespace: text(s, "namespace"), Name: text(s, "name")}, optional})
		}
	}
	if refOf(o).Kind == kindAPIService {
		add(section(o, "spec", "service"), false)
	}
	for _, webhook := range items(o, "webhooks") {
		add(section(&object{Object: webhook}, "clientConfig", "service"), webhook["failurePolicy"] == "Ignore")
	}
	return found
}
