package restorestate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/component-helpers/auth/rbac/validation"

	"github.com/tripod-cluster/tripod/store"
)

// rbacName names a Role, or a ClusterRole if its namespace is empty.
type rbacName struct{ namespace, name string }

func (n rbacName) String() string { return describeRBACObject("Role", n.namespace, n.name) }

func (n rbacName) compare(other rbacName) int {
	return cmp.Or(cmp.Compare(n.namespace, other.namespace), cmp.Compare(n.name, other.name))
}

func describeRBACObject(kind, namespace, name string) string {
	if namespace == "" {
		return "Cluster" + kind + " " + name
	}
	return kind + " " + namespace + "/" + name
}

func rbacKey(resource string, object metav1.ObjectMeta) string {
	if object.Namespace == "" {
		resource = "cluster" + resource
	}
	return path.Join("/registry", resource, object.Namespace, object.Name)
}

// subject is a user or a group. A ServiceAccount is the user with its name.
type subject struct {
	isGroup bool
	name    string
}

func subjectOf(s rbacv1.Subject, bindingNamespace string) subject {
	if s.Kind == rbacv1.ServiceAccountKind {
		return subject{name: serviceaccount.MakeUsername(cmp.Or(s.Namespace, bindingNamespace), s.Name)}
	}
	return subject{s.Kind == rbacv1.GroupKind, s.Name}
}

func (s subject) String() string {
	if s.isGroup {
		return "group " + s.name
	}
	return "user " + s.name
}

// binding is a RoleBinding, or a ClusterRoleBinding if its namespace is empty.
type binding struct{ rbacv1.RoleBinding }

func (b *binding) String() string { return describeRBACObject("RoleBinding", b.Namespace, b.Name) }

func (b *binding) key() string { return rbacKey("rolebindings", b.ObjectMeta) }

func (b *binding) object() runtime.Object {
	if b.Namespace == "" {
		return new(rbacv1.ClusterRoleBinding(b.RoleBinding))
	}
	return &b.RoleBinding
}

func (b *binding) role() rbacName {
	if b.RoleRef.Kind == "Role" {
		return rbacName{b.Namespace, b.RoleRef.Name}
	}
	return rbacName{"", b.RoleRef.Name}
}

// role is a Role, or a ClusterRole if its namespace is empty.
type role struct{ rbacv1.ClusterRole }

func (r *role) name() rbacName { return rbacName{r.Namespace, r.Name} }

func (r *role) key() string { return rbacKey("roles", r.ObjectMeta) }

func (r *role) object() runtime.Object {
	if r.Namespace == "" {
		return &r.ClusterRole
	}
	return &rbacv1.Role{ObjectMeta: r.ObjectMeta, Rules: r.Rules}
}

// rules returns nil for a role that does not exist.
func (r *role) rules() []rbacv1.PolicyRule {
	if r == nil {
		return nil
	}
	return r.Rules
}

// selects reports whether r aggregates the rules of part.
func (r *role) selects(part *role) bool {
	if r.AggregationRule == nil || part.Namespace != "" || part.Name == r.Name {
		return false
	}
	return slices.ContainsFunc(r.AggregationRule.ClusterRoleSelectors, func(s metav1.LabelSelector) bool {
		selector, err := metav1.LabelSelectorAsSelector(&s)
		return err == nil && selector.Matches(labels.Set(part.Labels))
	})
}

// narrowedTo returns a copy of r without the permissions that latest lacks, and describes those. latest is nil if the
// role was deleted.
func (r *role) narrowedTo(latest *role) (narrowed *role, revoked []string) {
	narrowed = &role{*r.DeepCopy()}
	if latest == nil {
		return narrowed, []string{"all its rules"}
	}
	narrowed.Rules = nil
	for _, rule := range r.Rules {
		kept, lost := splitRule(rule, latest.Rules)
		narrowed.Rules, revoked = append(narrowed.Rules, kept...), append(revoked, lost...)
	}
	if r.AggregationRule == nil {
		return narrowed, revoked
	}
	selectors := slices.DeleteFunc(narrowed.AggregationRule.ClusterRoleSelectors, func(s metav1.LabelSelector) bool {
		return latest.AggregationRule == nil || !slices.ContainsFunc(latest.AggregationRule.ClusterRoleSelectors, func(other metav1.LabelSelector) bool {
			return equality.Semantic.DeepEqual(s, other)
		})
	})
	if len(selectors) < len(r.AggregationRule.ClusterRoleSelectors) {
		revoked = append(revoked, "the aggregation of other roles")
	}
	narrowed.AggregationRule.ClusterRoleSelectors = selectors
	if len(selectors) == 0 {
		narrowed.AggregationRule = nil
	}
	return narrowed, revoked
}

// leaveAggregates removes the labels that r has lost since the snapshot, if one of them made it part of an aggregated
// role. It describes those memberships.
func (r *role) leaveAggregates(snapshot rbacState, latest *role) (revoked []string) {
	for name, aggregate := range snapshot.roles {
		if latest != nil && aggregate.selects(r) && !aggregate.selects(latest) {
			revoked = append(revoked, "its aggregation into "+name.name)
		}
	}
	if len(revoked) > 0 {
		r.Labels = maps.Clone(latest.Labels)
	}
	return revoked
}

// splitRule returns the part of a rule that allowed grants too, and describes the rest.
func splitRule(rule rbacv1.PolicyRule, allowed []rbacv1.PolicyRule) (kept []rbacv1.PolicyRule, revoked []string) {
	if covers(allowed, []rbacv1.PolicyRule{rule}) {
		return []rbacv1.PolicyRule{rule}, nil
	}
	for _, single := range validation.BreakdownRule(rule) {
		if covers(allowed, []rbacv1.PolicyRule{single}) {
			kept = append(kept, single)
			continue
		}
		target := strings.TrimSuffix(strings.Join(slices.Concat(single.NonResourceURLs, single.Resources, single.APIGroups), "."), ".")
		revoked = append(revoked, strings.Join(slices.Concat(single.Verbs, []string{target}, single.ResourceNames), " "))
		// The rule may have been replaced by a narrower one, such as for "get" instead of "*".
		for _, other := range allowed {
			kept = append(kept, slices.DeleteFunc(validation.BreakdownRule(other), func(part rbacv1.PolicyRule) bool {
				return !covers([]rbacv1.PolicyRule{single}, []rbacv1.PolicyRule{part})
			})...)
		}
	}
	return kept, revoked
}

func covers(owner, requested []rbacv1.PolicyRule) bool {
	covered, _ := validation.Covers(owner, requested)
	return covered
}

// rbacState has all roles and bindings of a state.
type rbacState struct {
	roles    map[rbacName]*role
	bindings []*binding
	// bySubject is not updated when a binding changes.
	bySubject map[subject][]*binding
}

func (c *storageCodec) readRBAC(ctx context.Context, s *store.Store) (rbacState, error) {
	state := rbacState{roles: map[rbacName]*role{}, bySubject: map[subject][]*binding{}}
	addRole := func(r *role) error {
		state.roles[r.name()] = r
		return nil
	}
	addBinding := func(b *binding) error {
		state.bindings = append(state.bindings, b)
		for _, listed := range b.Subjects {
			s := subjectOf(listed, b.Namespace)
			state.bySubject[s] = append(state.bySubject[s], b)
		}
		return nil
	}
	err := errors.Join(
		forEachObject(ctx, c, s, rbacv1.Resource("clusterroles"), func(_ *mvccpb.KeyValue, r *rbacv1.ClusterRole) error { return addRole(&role{*r}) }),
		forEachObject(ctx, c, s, rbacv1.Resource("roles"), func(_ *mvccpb.KeyValue, r *rbacv1.Role) error {
			return addRole(&role{rbacv1.ClusterRole{ObjectMeta: r.ObjectMeta, Rules: r.Rules}})
		}),
		forEachObject(ctx, c, s, rbacv1.Resource("clusterrolebindings"), func(_ *mvccpb.KeyValue, b *rbacv1.ClusterRoleBinding) error {
			return addBinding(&binding{rbacv1.RoleBinding(*b)})
		}),
		forEachObject(ctx, c, s, rbacv1.Resource("rolebindings"), func(_ *mvccpb.KeyValue, b *rbacv1.RoleBinding) error { return addBinding(&binding{*b}) }))
	return state, err
}

// isBound reports whether a subject has a role in a namespace, which is empty for the whole cluster.
func (r rbacState) isBound(s subject, namespace string, name rbacName) bool {
	return slices.ContainsFunc(r.bySubject[s], func(b *binding) bool { return b.role() == name && (b.Namespace == "" || b.Namespace == namespace) })
}

// rulesOf returns the rules that bindings give to a subject in a namespace, which is empty for the whole cluster.
func (r rbacState) rulesOf(s subject, namespace string) (rules []rbacv1.PolicyRule) {
	for _, b := range r.bySubject[s] {
		if b.Namespace == "" || b.Namespace == namespace {
			rules = append(rules, r.roles[b.role()].rules()...)
		}
	}
	return rules
}

// bindingsOf returns the bindings that give a role to any subject.
func (r rbacState) bindingsOf(target *role) []*binding {
	return slices.DeleteFunc(slices.Clone(r.bindings), func(b *binding) bool { return b.role() != target.name() || len(b.Subjects) == 0 })
}

// aggregatesOf returns the roles that aggregate part, in any order.
func (r rbacState) aggregatesOf(part *role) []*role {
	return slices.DeleteFunc(slices.Collect(maps.Values(r.roles)), func(aggregate *role) bool { return !aggregate.selects(part) })
}

func (r rbacState) isInUse(target *role) bool {
	return len(r.bindingsOf(target))+len(r.aggregatesOf(target)) > 0
}
