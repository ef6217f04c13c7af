package cis

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/auth/rbac/validation"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/rbac/bootstrappolicy"
)

const (
	mastersGroup = "system:masters"
	fixBindings  = "Remove the bindings that are not needed, or bind narrower roles. Tripod needs its own tripod:* bindings."
)

// rbacControls is section 5.1.
var rbacControls = []control{
	{"5.1.1", manual, "Only those who need it have cluster-admin", reviewGrants("are bound to cluster-admin", isClusterAdmin),
		fixBindings},
	{"5.1.2", manual, "Few subjects can read Secrets", reviewGrants("can read Secrets", allows("get list watch", "", "secrets")),
		fixBindings},
	{"5.1.3", manual, "Roles avoid wildcards", reviewGrants("have a role with wildcards", hasWildcard),
		"Name the API groups, resources and verbs in the listed roles."},
	{"5.1.4", manual, "Few subjects can create pods", reviewGrants("can create pods", allows("create", "", "pods")), fixBindings},
	{"5.1.5", manual, "Default ServiceAccounts are unused", onCluster(defaultServiceAccounts),
		"Give workloads their own ServiceAccounts, and set automountServiceAccountToken to false on the default ones."},
	{"5.1.6", manual, "Only pods that use the API mount a token", onCluster(podsWithTokens),
		"Set automountServiceAccountToken to false in pods that do not use the API, and remove their volumes with token Secrets."},
	{"5.1.7", manual, "People are not in system:masters", onCluster(mastersMembers),
		"Run `controld harden`, and keep the break-glass kubeconfig for emergencies. Only a CA rotation revokes certificates in this group."},
	{"5.1.8", manual, "Few subjects can bind, escalate or impersonate", reviewGrants("can bind, escalate or impersonate", canEscalate),
		fixBindings},
	{"5.1.9", manual, "Few subjects can create PersistentVolumes", reviewGrants("can create PersistentVolumes", allowsClusterWide("create", "", "persistentvolumes")),
		fixBindings},
	{"5.1.10", manual, "Few subjects can use the kubelet API", reviewGrants("can use nodes/proxy", allowsClusterWide("get create", "", "nodes/proxy")),
		fixBindings},
	{"5.1.11", manual, "Few subjects can approve CSRs", reviewGrants("can approve CSRs", allowsClusterWide("update patch", "certificates.k8s.io", "certificatesigningrequests/approval")),
		fixBindings},
	{"5.1.12", manual, "Few subjects can change admission webhooks", reviewGrants("can change admission webhooks", canChangeWebhooks),
		fixBindings},
	{"5.1.13", manual, "Few subjects can create ServiceAccount tokens", reviewGrants("can create ServiceAccount tokens", allows("create", "", "serviceaccounts/token")),
		fixBindings},
}

// grant is one subject of a role binding, with the rules of the bound role.
type grant struct {
	subject   rbacv1.Subject
	binding   string
	namespace string // empty for a ClusterRoleBinding
	role      rbacv1.RoleRef
	rules     []rbacv1.PolicyRule
}

func (g grant) String() string {
	subject, binding := g.subject.Name, "ClusterRoleBinding "+g.binding
	if g.subject.Kind == rbacv1.ServiceAccountKind {
		subject = cmp.Or(g.subject.Namespace, g.namespace) + "/" + subject
	}
	if g.namespace != "" {
		binding = "RoleBinding " + g.namespace + "/" + g.binding
	}
	return fmt.Sprintf("%s %s has %s %s through %s", g.subject.Kind, subject, g.role.Kind, g.role.Name, binding)
}

// roleKey identifies a Role, or a ClusterRole if namespace is empty.
type roleKey struct{ namespace, name string }

func (g grant) roleKey() roleKey {
	if g.role.Kind == "Role" {
		return roleKey{g.namespace, g.role.Name}
	}
	return roleKey{name: g.role.Name}
}

// defaultRules returns the rules of the roles that Kubernetes creates.
func defaultRules() map[roleKey][]rbacv1.PolicyRule {
	rules := map[roleKey][]rbacv1.PolicyRule{}
	for _, r := range slices.Concat(bootstrappolicy.ClusterRoles(), bootstrappolicy.ControllerRoles()) {
		rules[roleKey{name: r.Name}] = r.Rules
	}
	for namespace, roles := range bootstrappolicy.NamespaceRoles() {
		for _, r := range roles {
			rules[roleKey{namespace, r.Name}] = r.Rules
		}
	}
	return rules
}

// builtIn reports whether g gives a Kubernetes control-plane component the role that is named for it, with no more than
// its default rules. A subject that was added to such a binding does not match.
func (g grant) builtIn(defaults map[roleKey][]rbacv1.PolicyRule) bool {
	var namedForSubject bool
	switch g.subject.Kind {
	case rbacv1.ServiceAccountKind:
		namedForSubject = g.subject.Namespace == metav1.NamespaceSystem && g.role.Name == "system:controller:"+g.subject.Name
	case rbacv1.UserKind:
		namedForSubject = g.role.Name == g.subject.Name && (g.role.Name == "system:kube-controller-manager" || g.role.Name == "system:kube-scheduler")
	default:
		return g.subject.Name == mastersGroup // This group bypasses RBAC, so its bindings grant nothing.
	}
	rules, isDefault := defaults[g.roleKey()]
	if !namedForSubject || !isDefault {
		return false
	}
	covered, _ := validation.Covers(rules, g.rules)
	return covered
}

// grants returns all grants except the built-in ones.
func (c *clusterState) grants() (grants []grant) {
	rules := map[roleKey][]rbacv1.PolicyRule{}
	for _, r := range c.clusterRoles {
		rules[roleKey{"", r.Name}] = r.Rules
	}
	for _, r := range c.roles {
		rules[roleKey{r.Namespace, r.Name}] = r.Rules
	}
	add := func(binding metav1.ObjectMeta, role rbacv1.RoleRef, subjects []rbacv1.Subject) {
		for _, subject := range subjects {
			g := grant{subject: subject, binding: binding.Name, namespace: binding.Namespace, role: role}
			g.rules = rules[g.roleKey()]
			grants = append(grants, g)
		}
	}
	for _, b := range c.clusterRoleBindings {
		add(b.ObjectMeta, b.RoleRef, b.Subjects)
	}
	for _, b := range c.roleBindings {
		add(b.ObjectMeta, b.RoleRef, b.Subjects)
	}
	defaults := defaultRules()
	return slices.DeleteFunc(grants, func(g grant) bool { return g.builtIn(defaults) })
}

func (c *clusterState) describeGrants(matches func(grant) bool) (items []string) {
	for _, g := range c.grants() {
		if matches(g) {
			items = append(items, g.String())
		}
	}
	return items
}

func reviewGrants(predicate string, matches func(grant) bool) check {
	return onCluster(func(c *clusterState) finding {
		return reviewIfAny("subjects, other than Kubernetes' built-in ones, that "+predicate, c.describeGrants(matches))
	})
}

// allows matches a grant of any of the space-separated verbs on any of the resources, even if only for some object names.
func allows(verbs, group string, resources ...string) func(grant) bool {
	patterns := slices.Clone(resources)
	for _, resource := range resources {
		if strings.Contains(resource, "/") {
			patterns = append(patterns, "*/"+path.Base(resource))
		}
	}
	return func(g grant) bool {
		return slices.ContainsFunc(g.rules, func(r rbacv1.PolicyRule) bool {
			return matchesAny(r.Verbs, strings.Fields(verbs)...) && matchesAny(r.APIGroups, group) && matchesAny(r.Resources, patterns...)
		})
	}
}

// allowsClusterWide is like allows for cluster-scoped resources, on which a RoleBinding has no effect.
func allowsClusterWide(verbs, group string, resources ...string) func(grant) bool {
	matches := allows(verbs, group, resources...)
	return func(g grant) bool { return g.namespace == "" && matches(g) }
}

func matchesAny(granted []string, wanted ...string) bool {
	return slices.ContainsFunc(granted, func(s string) bool { return s == "*" || slices.Contains(wanted, s) })
}

func isClusterAdmin(g grant) bool {
	return g.role.Kind == "ClusterRole" && g.role.Name == "cluster-admin"
}

func hasWildcard(g grant) bool {
	return slices.ContainsFunc(g.rules, func(r rbacv1.PolicyRule) bool {
		return slices.ContainsFunc(slices.Concat(r.Verbs, r.APIGroups, r.Resources), func(s string) bool { return strings.HasPrefix(s, "*") })
	})
}

var canChangeWebhooks = allowsClusterWide("create update patch delete deletecollection", "admissionregistration.k8s.io",
	"validatingwebhookconfigurations", "mutatingwebhookconfigurations")

func canEscalate(g grant) bool {
	return allows("bind escalate", rbacv1.GroupName, "roles", "clusterroles")(g) || allows("impersonate", "", "users", "groups", "serviceaccounts")(g)
}

func defaultServiceAccounts(c *clusterState) finding {
	items := c.describeGrants(func(g grant) bool { return g.subject.Kind == rbacv1.ServiceAccountKind && g.subject.Name == "default" })
	optedOut := map[string]bool{}
	for _, a := range c.serviceAccounts {
		if a.Name == "default" && a.AutomountServiceAccountToken != nil {
			optedOut[a.Namespace] = !*a.AutomountServiceAccountToken
		}
	}
	// A new namespace counts even before its default ServiceAccount has been created.
	for _, namespace := range c.namespaceNames() {
		if !optedOut[namespace] {
			items = append(items, "ServiceAccount "+namespace+"/default mounts its token automatically")
		}
	}
	return reviewIfAny("default ServiceAccounts that have roles or mount their token", items)
}

func podsWithTokens(c *clusterState) finding {
	return mountedToken.review(c)
}

// mountsToken reports whether a pod has a volume with a projected token, or with a Secret that holds a long-lived one.
func (c *clusterState) mountsToken(pod *corev1.Pod) bool {
	holdsToken := func(secret string) bool { return slices.Contains(c.tokenSecrets, pod.Namespace+"/"+secret) }
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		if v.Secret != nil {
			return holdsToken(v.Secret.SecretName)
		}
		return v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, func(s corev1.VolumeProjection) bool {
			return s.ServiceAccountToken != nil || s.Secret != nil && holdsToken(s.Secret.Name)
		})
	})
}

func mastersMembers(c *clusterState) finding {
	var items []string
	for _, p := range c.peers {
		if p.err != nil {
			continue
		}
		for _, f := range p.state.KubeconfigFiles {
			items = append(items, f.Path+" on "+p.name)
		}
	}
	return review("the cluster keeps no list of issued certificates; run `kubectl auth whoami` with each kubeconfig that people use", items...)
}
