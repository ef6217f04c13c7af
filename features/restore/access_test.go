package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// grantsOf returns "SUBJECT VERB" for each permission that the Role r and the RoleBinding b give together.
func grantsOf(role, binding *object) (grants []string) {
	if role == nil || binding == nil {
		return nil
	}
	for _, subject := range items(binding, "subjects") {
		for _, rule := range items(role, "rules") {
			grants = append(grants, fmt.Sprint(subject["name"], " ", rule["verbs"]))
		}
	}
	return grants
}

// In a namespace that was not deleted, only the account of a returning workload gains access, unless the operator selects it.
func TestProperty_RevokedAccessDoesNotReturn(t *testing.T) {
	const rbac = "rbac.authorization.k8s.io/v1 "
	role, binding := Ref{"Role.rbac.authorization.k8s.io", "r"}, Ref{kindRoleBinding, "b"}
	workload := source("apps/v1 Deployment", "app", "spec: {template: {spec: {serviceAccountName: app}}}")
	property.Check(t, 300, func(rt *rapid.T) {
		some := func(choices ...string) string {
			return strings.Join(rapid.SliceOfDistinct(rapid.SampledFrom(choices), rapid.ID).Draw(rt, "items"), ", ")
		}
		draw := func() *State {
			objects := slices.DeleteFunc([]string{
				workload, source(rbac+"Role", "r", "rules: ["+some("{verbs: [get]}", "{verbs: [delete]}")+"]"),
				source(rbac+"RoleBinding", "b", "roleRef: {kind: Role, name: r}, subjects: ["+
					some("{kind: User, name: eve}", "{kind: ServiceAccount, name: robot}", "{kind: ServiceAccount, name: app}")+"]"),
			}, func(string) bool { return rapid.IntRange(0, 3).Draw(rt, "missing") == 0 })
			return stateOf(t, append(objects, shop, source("v1 ServiceAccount", "app", ""))...)
		}
		saved, live := draw(), draw()
		p, before := planFor(t, saved, live).planner, grantsOf(live.objects[role], live.objects[binding])
		returns := len(saved.ofKind(kindDeployment)) > len(live.ofKind(kindDeployment))
		for _, grant := range grantsOf(p.result(role), p.result(binding)) {
			if !slices.Contains(before, grant) && (!returns || !strings.HasPrefix(grant, "app ")) {
				rt.Fatalf("got the new grant %q, want only those of %q", grant, before)
			}
		}
		if saved.objects[role] == nil || saved.objects[binding] == nil {
			return
		}
		selected, err := NewPlan(saved, live, Options{Include: []string{"role", "rolebinding"}})
		if err != nil {
			rt.Fatal(err)
		}
		got, want := grantsOf(selected.planner.result(role), selected.planner.result(binding)), grantsOf(saved.objects[role], saved.objects[binding])
		if !slices.Equal(got, want) {
			rt.Fatalf("with --include: got %q, want %q", got, want)
		}
	})
}

func TestNewPlan_RestoresTheAccessOfADeletedWorkload(t *testing.T) {
	saved := stateOf(t, shop, source("apps/v1 Deployment", "app", "spec: {template: {spec: {}}}"),
		source("rbac.authorization.k8s.io/v1 RoleBinding", "b", "subjects: [{kind: ServiceAccount, name: default}]"))
	wantStep(t, planFor(t, saved, stateOf(t, shop)), "create b", "ServiceAccount default")
}
