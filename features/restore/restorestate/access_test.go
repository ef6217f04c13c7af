package restorestate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

// objects is a state of one cluster, by store key.
type objects map[string]runtime.Object

func (o objects) store(t *testing.T) *store.Store {
	t.Helper()
	s := stateWithPod(t, "a", 0, nil)
	for key, object := range o {
		if err := (Keyring{}).putObject(t.Context(), s, key, object); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func shopNamespace(labels map[string]string) *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", UID: "shop", Labels: labels}}
}

func inShop(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}
}

var (
	workloadAccount = rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: "shop", Name: "app"}
	administrators  = rbacv1.Subject{Kind: rbacv1.GroupKind, Name: admincredential.Group}
	pipelineAccount = rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: "shop", Name: "ci"}
	allSubjects     = []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: "ann"}, {Kind: rbacv1.GroupKind, Name: "dev"}, pipelineAccount, workloadAccount, administrators}
)

func drawSubset[T comparable](t *rapid.T, label string, all ...T) []T {
	return rapid.SliceOfNDistinct(rapid.SampledFrom(all), 1, len(all), rapid.ID).Draw(t, label)
}

func drawRules(t *rapid.T) (rules []rbacv1.PolicyRule) {
	for range rapid.IntRange(1, 2).Draw(t, "rules") {
		rules = append(rules, rbacv1.PolicyRule{APIGroups: []string{""}, Verbs: drawSubset(t, "verbs", "get", "delete", "*"), Resources: drawSubset(t, "resources", "pods", "secrets")})
	}
	return rules
}

// drawRBACObject returns nil for an object that does not exist.
func drawRBACObject(t *rapid.T, key string) runtime.Object {
	resource, name, _ := strings.Cut(strings.TrimPrefix(key, "/registry/"), "/")
	name = strings.TrimPrefix(name, "shop/")
	if rapid.IntRange(0, 3).Draw(t, key) == 3 {
		return nil
	}
	refs := []rbacv1.RoleRef{{Kind: "ClusterRole", Name: "a"}, {Kind: "ClusterRole", Name: "b"}, {Kind: "ClusterRole", Name: "sum"}, {Kind: "Role", Name: "a"}}
	switch resource {
	case "roles":
		return &rbacv1.Role{ObjectMeta: inShop(name), Rules: drawRules(t)}
	case "rolebindings":
		return &rbacv1.RoleBinding{ObjectMeta: inShop(name), RoleRef: rapid.SampledFrom(refs).Draw(t, "role"), Subjects: drawSubset(t, "subjects", allSubjects...)}
	case "clusterrolebindings":
		return &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: name}, RoleRef: rapid.SampledFrom(refs[:3]).Draw(t, "role"), Subjects: drawSubset(t, "subjects", allSubjects...)}
	}
	r, selector := &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: name}}, map[string]string{"part": "true"}
	if name == "sum" {
		r.AggregationRule = &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{MatchLabels: selector}}}
		return r
	}
	if r.Rules = drawRules(t); rapid.Bool().Draw(t, "aggregated") {
		r.Labels = selector
	}
	return r
}

// permissions aggregates the roles in s as the controller does, and returns "SUBJECT|NAMESPACE|VERB RESOURCE" for every
// request that is then allowed.
func permissions(t *testing.T, s *store.Store) sets.Set[string] {
	state, err := (&storageCodec{}).readRBAC(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	if sum := state.roles[rbacName{"", "sum"}]; sum != nil && sum.AggregationRule != nil {
		sum.Rules = nil
		for _, name := range slices.SortedFunc(maps.Keys(state.roles), rbacName.compare) {
			if part := state.roles[name]; part.Labels["part"] == "true" {
				sum.Rules = append(sum.Rules, part.Rules...)
			}
		}
		if err := (Keyring{}).putObject(t.Context(), s, sum.key(), sum.object()); err != nil {
			t.Fatal(err)
		}
	}
	allowed := sets.New[string]()
	for _, b := range state.bindings {
		namespaces := []string{b.Namespace}
		if b.Namespace == "" {
			namespaces = []string{"", "shop"}
		}
		for _, rule := range state.roles[b.role()].rules() {
			verbs := rule.Verbs
			if slices.Contains(verbs, "*") {
				verbs = []string{"get", "delete", "create"}
			}
			for _, s := range b.Subjects {
				for _, namespace := range namespaces {
					for _, verb := range verbs {
						for _, resource := range rule.Resources {
							allowed.Insert(fmt.Sprintf("%s|%s|%s %s", s.Name, namespace, verb, resource))
						}
					}
				}
			}
		}
	}
	return allowed
}

func deploymentOf(image string) *appsv1.Deployment {
	d := &appsv1.Deployment{ObjectMeta: inShop("app")}
	d.Spec.Template.Spec = corev1.PodSpec{ServiceAccountName: workloadAccount.Name, Containers: []corev1.Container{{Image: image}}}
	return d
}

func TestProperty_KeepRevocations_OnlyNeededAccessReturns(t *testing.T) {
	const deploymentKey = "/registry/deployments/shop/app"
	keys := []string{"clusterroles/a", "clusterroles/b", "clusterroles/sum", "roles/shop/a", "clusterrolebindings/x", "clusterrolebindings/y", "rolebindings/shop/x", "rolebindings/shop/y"}
	property.Check(t, 500, func(rt *rapid.T) {
		old := objects{namespacePrefix + "shop": shopNamespace(nil), deploymentKey: deploymentOf("app:1")}
		current := maps.Clone(old)
		for _, key := range keys {
			key = "/registry/" + key
			old[key] = drawRBACObject(rt, key)
			if current[key] = old[key]; rapid.IntRange(0, 2).Draw(rt, "changed") == 2 {
				current[key] = drawRBACObject(rt, key)
			}
		}
		needed, change := []string{administrators.Name}, rapid.SampledFrom([]string{"none", "upgrade", "deletion", "namespace"}).Draw(rt, "change of the workload")
		switch change {
		case "upgrade":
			current[deploymentKey], needed = deploymentOf("app:2"), append(needed, workloadAccount.Name)
		case "deletion":
			current[deploymentKey], needed = nil, append(needed, workloadAccount.Name)
		case "namespace":
			maps.DeleteFunc(current, func(key string, _ runtime.Object) bool { return strings.Contains(key, "/shop") })
			needed = append(needed, workloadAccount.Name, pipelineAccount.Name)
		}
		for _, state := range []objects{old, current} {
			maps.DeleteFunc(state, func(_ string, o runtime.Object) bool { return o == nil })
		}
		restored, replaced := old.store(t), current.store(t)
		before, latest := permissions(t, restored), permissions(t, replaced)

		changes, err := KeepRevocations(t.Context(), restored, replaced, Keyring{}, false)
		if err != nil {
			rt.Fatal(err)
		}
		after := permissions(t, restored)
		if gained := after.Difference(before); len(gained) > 0 {
			rt.Fatalf("got the permissions %q, which the snapshot lacks", sets.List(gained))
		}
		for _, permission := range sets.List(before) {
			fields := strings.Split(permission, "|")
			switch isNeeded := slices.Contains(needed, fields[0]); {
			case !after.Has(permission) && isNeeded:
				rt.Fatalf("%s is needed, but was withheld: %+v", permission, changes)
			case !after.Has(permission) && len(changes.Withheld) == 0:
				rt.Fatalf("%s was withheld without a word", permission)
			case after.Has(permission) && !latest.Has(permission) && !isNeeded && (change != "namespace" || fields[1] != "shop"):
				rt.Fatalf("%s was revoked, but has returned: %+v", permission, changes)
			}
		}
		// Who has lost the rules of an aggregated role gets no copy, even if a newer binding grants them.
		if old["/registry/clusterroles/sum"] == nil && latest.IsSuperset(before) && !after.Equal(before) {
			rt.Fatalf("nothing was revoked, but %q were withheld: %+v", sets.List(before.Difference(after)), changes)
		}
		state, err := (&storageCodec{}).readRBAC(t.Context(), restored)
		if err != nil {
			rt.Fatal(err)
		}
		for _, b := range state.bindings {
			if old[b.key()] == nil && slices.ContainsFunc(b.Subjects, func(s rbacv1.Subject) bool { return !slices.Contains(needed, s.Name) }) {
				rt.Fatalf("got the copy %s for %v, want only subjects among %q", b, b.Subjects, needed)
			}
		}
	})
}

func TestKeepRevocations_DeletedNamespaceReturnsWithItsAccess(t *testing.T) {
	old := objects{
		namespacePrefix + "shop":            shopNamespace(nil),
		"/registry/serviceaccounts/shop/ci": &corev1.ServiceAccount{ObjectMeta: inShop("ci")},
		"/registry/roles/shop/a":            &rbacv1.Role{ObjectMeta: inShop("a")},
		"/registry/rolebindings/shop/x":     &rbacv1.RoleBinding{ObjectMeta: inShop("x"), RoleRef: rbacv1.RoleRef{Kind: "Role", Name: "a"}, Subjects: allSubjects},
	}
	terminating, recreated := shopNamespace(nil), shopNamespace(nil)
	terminating.DeletionTimestamp, recreated.UID = new(metav1.Now()), "other"
	for _, current := range []objects{{}, {namespacePrefix + "shop": terminating}, {namespacePrefix + "shop": recreated}} {
		restored := old.store(t)
		before := restored.Revision()
		if changes, err := KeepRevocations(t.Context(), restored, current.store(t), Keyring{}, false); err != nil || restored.Revision() != before {
			t.Errorf("%v: got %+v, %v, want no change", current, changes, err)
		}
	}
}

func TestKeepRevocations_AuditorFollowsTheRestoredCRDs(t *testing.T) {
	withResources := func(resources ...string) objects {
		labels := map[string]string{"auditor": "true"}
		rules := []rbacv1.PolicyRule{{Verbs: []string{"get"}, APIGroups: []string{"example.com"}, Resources: resources}}
		return objects{
			"/registry/clusterroles/" + auditapi.CustomResourcesRole: &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: auditapi.CustomResourcesRole, Labels: labels}, Rules: rules},
			"/registry/clusterroles/" + auditapi.AuditorRole: &rbacv1.ClusterRole{
				ObjectMeta: metav1.ObjectMeta{Name: auditapi.AuditorRole}, Rules: rules,
				AggregationRule: &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{MatchLabels: labels}}},
			},
		}
	}
	changes, err := KeepRevocations(t.Context(), withResources("gadgets", "widgets").store(t), withResources("widgets").store(t), Keyring{}, false)
	if err != nil || len(changes.Withheld) > 0 || len(changes.Needed) != 1 || !strings.Contains(changes.Needed[0], "gadgets") {
		t.Errorf("got %+v, %v, want only the return of gadgets reported", changes, err)
	}
}

func TestKeepRevocations_RevokedTokensStayInvalid(t *testing.T) {
	const accountKey, secretKey = "/registry/serviceaccounts/shop/ci", "/registry/secrets/shop/token"
	account, recreated := &corev1.ServiceAccount{ObjectMeta: inShop("ci")}, &corev1.ServiceAccount{ObjectMeta: inShop("ci")}
	recreated.UID = "recreated"
	token := &corev1.Secret{ObjectMeta: inShop("token"), Type: corev1.SecretTypeServiceAccountToken, Data: map[string][]byte{"token": []byte("old")}}
	token.Annotations = map[string]string{corev1.ServiceAccountNameKey: "ci", corev1.ServiceAccountUIDKey: "ci"}
	for name, c := range map[string]struct {
		current                  objects
		wantSameUID, wantOldData bool
	}{
		"nothing was revoked":   {objects{accountKey: account, secretKey: token}, true, true},
		"Secret was deleted":    {objects{accountKey: account}, true, false},
		"account was deleted":   {objects{}, false, false},
		"account was recreated": {objects{accountKey: recreated}, false, false},
	} {
		c.current[namespacePrefix+"shop"] = shopNamespace(nil)
		restored := objects{namespacePrefix + "shop": shopNamespace(nil), accountKey: account, secretKey: token}.store(t)
		changes, err := KeepRevocations(t.Context(), restored, c.current.store(t), Keyring{}, false)
		codec, gotAccount, gotToken := &storageCodec{}, &corev1.ServiceAccount{}, &corev1.Secret{}
		hasAccount := codec.get(t.Context(), restored, corev1.Resource("serviceaccounts"), accountKey, gotAccount)
		hasToken := codec.get(t.Context(), restored, corev1.Resource("secrets"), secretKey, gotToken)
		if err != nil || !hasAccount || (gotAccount.UID == "ci") != c.wantSameUID || (len(gotToken.Data) > 0) != c.wantOldData || (len(changes.Withheld) == 0) != c.wantOldData {
			t.Errorf("%s: got the UID %q, the data %q, %+v and %v", name, gotAccount.UID, gotToken.Data, changes, err)
		}
		if uid := gotToken.Annotations[corev1.ServiceAccountUIDKey]; hasToken && uid != string(gotAccount.UID) {
			t.Errorf("%s: got a Secret for the UID %q, want %q", name, uid, gotAccount.UID)
		}
	}
}

func TestProperty_KeepRevocations_PodSecurityIsNeverWeaker(t *testing.T) {
	const level, version = "pod-security.kubernetes.io/enforce", "pod-security.kubernetes.io/enforce-version"
	levels, versions := []string{"privileged", "", "baseline", "restricted"}, []string{"v1.9", "v1.30", ""}
	strictness := func(labels map[string]string) int {
		return slices.Index(levels, labels[level])*len(versions) + slices.Index(versions, labels[version])
	}
	property.Check(t, 200, func(rt *rapid.T) {
		draw := func() map[string]string {
			labels := map[string]string{level: rapid.SampledFrom(levels).Draw(rt, "level"), version: rapid.SampledFrom(versions).Draw(rt, "version")}
			maps.DeleteFunc(labels, func(_, value string) bool { return value == "" })
			return labels
		}
		const key = namespacePrefix + "shop"
		old, current, addsBaseline := draw(), draw(), rapid.Bool().Draw(rt, "the default level is newer")
		want := max(strictness(old), strictness(current))
		if addsBaseline && old[level] == "" && current[level] != "" {
			want = strictness(current)
		}
		restored, got := objects{key: shopNamespace(old)}.store(t), &corev1.Namespace{}
		changes, err := KeepRevocations(t.Context(), restored, objects{key: shopNamespace(current)}.store(t), Keyring{}, addsBaseline)
		if err != nil {
			rt.Fatal(err)
		}
		err = (&storageCodec{}).decode(t.Context(), namespaceResource, getKey(restored, key), got)
		if err != nil || strictness(got.Labels) != want || maps.Equal(got.Labels, old) != (len(changes.PodSecurity) == 0) {
			rt.Fatalf("got %v, %q and %v from %v and %v, want the stricter labels", got.Labels, changes.PodSecurity, err, old, current)
		}
	})
}

// withoutRevocations restores old over current. Both get the namespace shop.
func withoutRevocations(t *testing.T, old, current objects) *store.Store {
	t.Helper()
	old[namespacePrefix+"shop"], current[namespacePrefix+"shop"] = shopNamespace(nil), shopNamespace(nil)
	restored := old.store(t)
	if _, err := KeepRevocations(t.Context(), restored, current.store(t), Keyring{}, false); err != nil {
		t.Fatal(err)
	}
	return restored
}

func TestKeepRevocations_TokenReturnsOnlyForAWorkloadThatNamesIt(t *testing.T) {
	const key, deploymentKey = "/registry/secrets/shop/token", "/registry/deployments/shop/app"
	token := func(uid types.UID, value string) *corev1.Secret {
		secret := &corev1.Secret{ObjectMeta: inShop("token"), Type: corev1.SecretTypeServiceAccountToken, Data: map[string][]byte{"token": []byte(value)}}
		secret.UID, secret.Annotations = uid, map[string]string{corev1.ServiceAccountNameKey: workloadAccount.Name}
		return secret
	}
	for name, c := range map[string]struct {
		current objects
		isNamed bool
		want    string
	}{
		"deleted":           {objects{}, false, ""},
		"deleted and named": {objects{}, true, "old"},
		"created again":     {objects{key: token("second", "new")}, true, "new"},
		"issued again":      {objects{key: token("first", "new")}, false, "new"},
	} {
		deployment, got := deploymentOf("app:1"), &corev1.Secret{}
		if c.isNamed {
			deployment.Spec.Template.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "token"}}}}
		}
		c.current[deploymentKey] = deploymentOf("app:2")
		restored := withoutRevocations(t, objects{key: token("first", "old"), deploymentKey: deployment}, c.current)
		if exists := (&storageCodec{}).get(t.Context(), restored, corev1.Resource("secrets"), key, got); exists != (c.want != "") || string(got.Data["token"]) != c.want {
			t.Errorf("%s: got %q, want %q", name, got.Data, c.want)
		}
	}
}

func TestKeepRevocations_WorkThatHasEndedNeedsNoAccess(t *testing.T) {
	const bindingKey, podKey, jobKey = "/registry/rolebindings/shop/x", podPrefix + "shop/p", jobPrefix + "shop/j"
	pod := func(image, apiVersion, kind string, phase corev1.PodPhase) *corev1.Pod {
		p := &corev1.Pod{ObjectMeta: inShop("p"), Spec: deploymentOf(image).Spec.Template.Spec, Status: corev1.PodStatus{Phase: phase}}
		if kind != "" {
			p.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: "j", UID: "j", Controller: new(true)}}
		}
		return p
	}
	job := &batchv1.Job{ObjectMeta: inShop("j"), Spec: batchv1.JobSpec{Template: deploymentOf("app:1").Spec.Template}}
	bare := pod("app:1", "", "", corev1.PodRunning)
	for name, c := range map[string]struct {
		old, current objects
		want         bool
	}{
		"Job":                       {objects{jobKey: job, podKey: pod("app:1", "batch/v1", "Job", corev1.PodRunning)}, objects{}, false},
		"deleted pod":               {objects{podKey: bare}, objects{}, false},
		"finished pod":              {objects{podKey: bare}, objects{podKey: pod("app:1", "", "", corev1.PodSucceeded)}, false},
		"upgraded pod":              {objects{podKey: bare}, objects{podKey: pod("app:2", "", "", corev1.PodRunning)}, true},
		"an operator's deleted pod": {objects{podKey: pod("app:1", "example.com/v1", "Cluster", corev1.PodRunning)}, objects{}, true},
	} {
		c.old[bindingKey] = &rbacv1.RoleBinding{ObjectMeta: inShop("x"), RoleRef: rbacv1.RoleRef{Kind: "Role", Name: "a"}, Subjects: []rbacv1.Subject{workloadAccount}}
		if got := hasKey(withoutRevocations(t, c.old, c.current), bindingKey); got != c.want {
			t.Errorf("%s: got the binding back: %t, want %t", name, got, c.want)
		}
	}
}

func TestKeepRevocations_DeletedRolesThatNobodyHasReturn(t *testing.T) {
	selector, rules := map[string]string{"part": "true"}, []rbacv1.PolicyRule{{APIGroups: []string{""}, Verbs: []string{"get"}, Resources: []string{"pods"}}}
	old := objects{
		"/registry/clusterroles/a": &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Rules: rules},
		"/registry/clusterroles/b": &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "b", Labels: selector}, Rules: rules},
		"/registry/clusterroles/sum": &rbacv1.ClusterRole{
			ObjectMeta: metav1.ObjectMeta{Name: "sum"}, Rules: rules,
			AggregationRule: &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{MatchLabels: selector}}},
		},
	}
	restored := withoutRevocations(t, old, objects{})
	for key := range old {
		if !hasKey(restored, key) {
			t.Errorf("%s was not restored", key)
		}
	}
}
