package restorestate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	podsecurity "k8s.io/pod-security-admission/api"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/store"
)

// AccessChanges describes how the restored cluster's access control differs from a plain rollback.
type AccessChanges struct {
	// Withheld has the grants and credentials that were removed after the snapshot, and stay removed.
	Withheld []string
	// Needed has the grants that were removed too, but return because a restored workload or the cluster needs them.
	Needed []string
	// PodSecurity has the namespaces' labels that differ from the snapshot, and stay.
	PodSecurity []string
}

// essentialGroups never lose access through a restore, which is also a way out of a lockout. The API server recreates
// the other built-in grants when it starts.
var essentialGroups = []string{user.SystemPrivilegedGroup, admincredential.Group}

// KeepRevocations removes from restored the access that was revoked between the snapshot and replaced: subjects of
// bindings, rules of roles, and tokens of ServiceAccounts. It also keeps stricter Pod Security labels. addsBaseline says that
// the snapshot is from before the default level was enforced. A namespace without a label then takes its current one, which
// may exempt it from that level.
//
// The objects of a namespace that was deleted return unchanged. So do the grants to essentialGroups, and to a
// ServiceAccount whose workload was deleted or got other images. It does nothing if replaced is the state of another
// cluster. It continues after errors, and an object that replaced has but that cannot be read counts as deleted.
func KeepRevocations(ctx context.Context, restored, replaced *store.Store, keys Keyring, addsBaseline bool) (AccessChanges, error) {
	c := &storageCodec{transformers: keys.Active.transformers}
	if !c.sameCluster(ctx, restored, replaced) {
		return AccessChanges{}, nil
	}
	a := &accessAmender{
		storageCodec: c, keys: keys, restored: restored, replaced: replaced,
		deletedNamespaces: map[string]bool{}, restoredAccounts: map[string]bool{}, usedSecrets: map[string]bool{},
		amendedRoles: map[rbacName]*role{},
	}
	err := errors.Join(a.amendNamespaces(ctx, addsBaseline), a.findNeeds(ctx), a.amendRBAC(ctx), a.amendServiceAccounts(ctx))
	return a.changes, err
}

// accessAmender is one run of KeepRevocations.
type accessAmender struct {
	*storageCodec
	keys               Keyring
	restored, replaced *store.Store
	deletedNamespaces  map[string]bool
	// restoredAccounts has the user names of the ServiceAccounts whose workloads the restore brings back.
	restoredAccounts map[string]bool
	// usedSecrets has the Secrets that the snapshot's workloads name, as NAMESPACE/NAME.
	usedSecrets map[string]bool
	// amendedRoles has the result of amendRole, which is nil for a role that was removed.
	amendedRoles map[rbacName]*role
	changes      AccessChanges
}

func (a *accessAmender) amendNamespaces(ctx context.Context, addsBaseline bool) error {
	return forEachObject(ctx, a.storageCodec, a.restored, namespaceResource, func(kv *mvccpb.KeyValue, namespace *corev1.Namespace) error {
		latest, current := &corev1.Namespace{}, getKey(a.replaced, string(kv.Key))
		if current != nil {
			if err := a.decode(ctx, namespaceResource, current, latest); err != nil {
				return err
			}
		}
		if current == nil || latest.UID != namespace.UID || latest.DeletionTimestamp != nil {
			a.deletedNamespaces[namespace.Name] = true
			if !addsBaseline || current == nil || namespace.Labels[podsecurity.EnforceLevelLabel] != "" {
				return nil
			}
		}
		kept := keepStricterPodSecurity(namespace, latest, addsBaseline)
		if len(kept) == 0 {
			return nil
		}
		a.changes.PodSecurity = append(a.changes.PodSecurity, namespace.Name+": "+strings.Join(kept, ", "))
		return a.putObject(ctx, a.restored, namespaceResource, kv, namespace)
	})
}

// isNeeded reports whether a subject gets all of its access in the snapshot back.
func (a *accessAmender) isNeeded(s subject) bool {
	if s.isGroup {
		namespace, isOfAccounts := strings.CutPrefix(s.name, serviceaccount.ServiceAccountGroupPrefix)
		return slices.Contains(essentialGroups, s.name) || isOfAccounts && a.deletedNamespaces[namespace]
	}
	namespace, _, err := serviceaccount.SplitUsername(s.name)
	return err == nil && (a.deletedNamespaces[namespace] || a.restoredAccounts[s.name])
}

// isEntitled reports whether a subject may have rules in a namespace, which is empty for the whole cluster. One that
// has them in current is entitled too, so that the renaming of a role or binding does not count as a revocation.
func (a *accessAmender) isEntitled(current rbacState, s subject, namespace string, rules []rbacv1.PolicyRule) bool {
	return a.isNeeded(s) || len(rules) > 0 && covers(current.rulesOf(s, namespace), rules)
}

func (a *accessAmender) amendRBAC(ctx context.Context) error {
	snapshot, snapshotErr := a.readRBAC(ctx, a.restored)
	current, currentErr := a.readRBAC(ctx, a.replaced)
	errs := []error{snapshotErr, currentErr}
	a.restoreDerivedRole(snapshot, current)
	for _, b := range snapshot.bindings {
		errs = append(errs, a.amendBinding(ctx, snapshot, current, b))
	}
	for _, name := range slices.SortedFunc(maps.Keys(snapshot.roles), rbacName.compare) {
		errs = append(errs, a.amendRole(ctx, snapshot, current, snapshot.roles[name]))
	}
	return errors.Join(errs...)
}

// restoreDerivedRole counts the auditor's access to the snapshot's custom resources as current. It cannot be withheld,
// because the leader derives it from the restored CRDs.
func (a *accessAmender) restoreDerivedRole(snapshot, current rbacState) {
	name := rbacName{name: auditapi.CustomResourcesRole}
	old, latest := snapshot.roles[name], current.roles[name]
	if old == nil || latest == nil {
		return
	}
	if _, revoked := old.narrowedTo(latest); len(revoked) > 0 {
		a.changes.Needed = append(a.changes.Needed, fmt.Sprintf("%s, which follows the restored CRDs: %s", name, strings.Join(revoked, "; ")))
	}
	for _, r := range append(current.aggregatesOf(latest), latest) {
		r.Rules = slices.Concat(r.Rules, old.Rules)
	}
}

// amendBinding removes the subjects that were revoked, also from b.
func (a *accessAmender) amendBinding(ctx context.Context, snapshot, current rbacState, b *binding) error {
	if a.deletedNamespaces[b.Namespace] {
		return nil
	}
	var kept []rbacv1.Subject
	var withheld, needed []string
	for _, listed := range b.Subjects {
		switch s := subjectOf(listed, b.Namespace); {
		case current.isBound(s, b.Namespace, b.role()):
		case a.isNeeded(s):
			needed = append(needed, s.String())
		case !a.isEntitled(current, s, b.Namespace, snapshot.roles[b.role()].rules()):
			withheld = append(withheld, s.String())
			continue
		}
		kept = append(kept, listed)
	}
	title := fmt.Sprintf("%s, to %s: ", b, b.role())
	if len(needed) > 0 {
		a.changes.Needed = append(a.changes.Needed, title+strings.Join(needed, ", "))
	}
	if len(withheld) == 0 {
		return nil
	}
	a.changes.Withheld = append(a.changes.Withheld, title+strings.Join(withheld, ", "))
	b.Subjects = kept
	i := slices.IndexFunc(current.bindings, func(latest *binding) bool { return latest.Namespace == b.Namespace && latest.Name == b.Name })
	if i >= 0 {
		keepAutoUpdateOff(&b.ObjectMeta, current.bindings[i].ObjectMeta)
	} else if len(kept) == 0 {
		return deleteKey(a.restored, []byte(b.key()))
	}
	return a.keys.putObject(ctx, a.restored, b.key(), b.object())
}

// amendRole removes the rules that were revoked, unless all who have the role are entitled to them. Otherwise the
// subjects that are needed get a copy of the role. A deleted role that nobody has returns, because a restored operator
// may bind it.
func (a *accessAmender) amendRole(ctx context.Context, snapshot, current rbacState, old *role) error {
	if _, done := a.amendedRoles[old.name()]; done || a.deletedNamespaces[old.Namespace] {
		return nil
	}
	a.amendedRoles[old.name()] = old
	latest := current.roles[old.name()]
	if old.AggregationRule != nil && latest != nil && latest.AggregationRule != nil {
		remaining, hasLostRules, err := a.amendParts(ctx, snapshot, current, old)
		if err != nil {
			return err
		}
		if hasLostRules { // Its current rules may come from roles that the snapshot lacks.
			latest, _ = latest.narrowedTo(&role{rbacv1.ClusterRole{Rules: remaining, AggregationRule: latest.AggregationRule}})
		}
	}
	narrowed, revoked := old.narrowedTo(latest)
	revoked = append(revoked, narrowed.leaveAggregates(snapshot, latest)...)
	if len(revoked) == 0 {
		return nil
	}
	users := a.neededUsers(snapshot, old)
	description := fmt.Sprintf("%s: %s", old.name(), strings.Join(slices.Compact(slices.Sorted(slices.Values(revoked))), "; "))
	switch {
	case !a.grantsOnlyToEntitled(snapshot, current, old):
	case old.AggregationRule == nil && (latest == nil || snapshot.isInUse(old)):
		if len(users) > 0 {
			a.changes.Needed = append(a.changes.Needed, description)
		}
		return nil
	case latest == nil: // A controller replaces its rules with those of the narrowed roles.
		return a.copyRole(ctx, old, users)
	}
	a.changes.Withheld = append(a.changes.Withheld, description)
	copyErr := a.copyRole(ctx, old, users)
	a.amendedRoles[old.name()] = nil
	if latest == nil {
		return errors.Join(copyErr, deleteKey(a.restored, []byte(old.key())))
	}
	a.amendedRoles[old.name()] = narrowed
	keepAutoUpdateOff(&narrowed.ObjectMeta, latest.ObjectMeta)
	return errors.Join(copyErr, a.keys.putObject(ctx, a.restored, narrowed.key(), narrowed.object()))
}

// amendParts amends the roles that a role aggregates, and returns their remaining rules.
func (a *accessAmender) amendParts(ctx context.Context, snapshot, current rbacState, aggregate *role) (rules []rbacv1.PolicyRule, changed bool, _ error) {
	for _, name := range slices.SortedFunc(maps.Keys(snapshot.roles), rbacName.compare) {
		part := snapshot.roles[name]
		if !aggregate.selects(part) {
			continue
		}
		if err := a.amendRole(ctx, snapshot, current, part); err != nil {
			return nil, false, err
		}
		amended := a.amendedRoles[name]
		if amended != nil && aggregate.selects(amended) {
			rules = append(rules, amended.Rules...)
		}
		changed = changed || amended != part
	}
	return rules, changed, nil
}

// neededUsers returns the bindings of a role, reduced to the subjects that are needed.
func (a *accessAmender) neededUsers(snapshot rbacState, r *role) (users []*binding) {
	for _, b := range snapshot.bindingsOf(r) {
		reduced := &binding{*b.DeepCopy()}
		reduced.Subjects = slices.DeleteFunc(reduced.Subjects, func(s rbacv1.Subject) bool { return !a.isNeeded(subjectOf(s, b.Namespace)) })
		if len(reduced.Subjects) > 0 {
			users = append(users, reduced)
		}
	}
	return users
}

// grantsOnlyToEntitled reports whether all who get a role's rules, also through an aggregated role, are entitled to them.
func (a *accessAmender) grantsOnlyToEntitled(snapshot, current rbacState, r *role) bool {
	bindings := snapshot.bindingsOf(r)
	for _, aggregate := range snapshot.aggregatesOf(r) {
		switch latest := current.roles[aggregate.name()]; {
		case covers(latest.rules(), r.Rules):
		case latest == nil && current.roles[r.name()] == nil && len(snapshot.aggregatesOf(aggregate)) == 0:
			bindings = append(bindings, snapshot.bindingsOf(aggregate)...)
		default:
			return false
		}
	}
	return !slices.ContainsFunc(bindings, func(b *binding) bool {
		return slices.ContainsFunc(b.Subjects, func(s rbacv1.Subject) bool {
			return !a.isEntitled(current, subjectOf(s, b.Namespace), b.Namespace, r.Rules)
		})
	})
}

// copyRole gives the subjects of some bindings the rules that a role has in the snapshot.
func (a *accessAmender) copyRole(ctx context.Context, old *role, users []*binding) error {
	if len(users) == 0 {
		return nil
	}
	copied := &role{rbacv1.ClusterRole{ObjectMeta: a.metadataOfCopy(old.ObjectMeta, old.key()), Rules: old.Rules}}
	errs := []error{a.keys.putObject(ctx, a.restored, copied.key(), copied.object())}
	for _, b := range users {
		b.ObjectMeta, b.RoleRef.Name = a.metadataOfCopy(b.ObjectMeta, b.key()), copied.Name
		a.changes.Needed = append(a.changes.Needed, fmt.Sprintf("%s, to %s: new, with the snapshot's rules of %s", b, copied.name(), old.Name))
		errs = append(errs, a.keys.putObject(ctx, a.restored, b.key(), b.object()))
	}
	return errors.Join(errs...)
}

// metadataOfCopy returns metadata with an unused name for a copy of the object under key.
func (a *accessAmender) metadataOfCopy(original metav1.ObjectMeta, key string) metav1.ObjectMeta {
	suffix := "-restored"
	for n := 2; hasKey(a.restored, key+suffix); n++ {
		suffix = fmt.Sprintf("-restored-%d", n)
	}
	return metav1.ObjectMeta{Namespace: original.Namespace, Name: original.Name + suffix, UID: newUID(), CreationTimestamp: metav1.Now()}
}

// keepAutoUpdateOff keeps the API server from undoing a change to a built-in object when it starts.
func keepAutoUpdateOff(object *metav1.ObjectMeta, latest metav1.ObjectMeta) {
	if latest.Annotations[rbacv1.AutoUpdateAnnotationKey] == "false" {
		metav1.SetMetaDataAnnotation(object, rbacv1.AutoUpdateAnnotationKey, "false")
	}
}
