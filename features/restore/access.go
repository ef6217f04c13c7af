package restore

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

func checkServiceAccount(p *planner, s *Step) {
	if s.Action == Create && p.namespaceSurvived() {
		s.warn("its old tokens stay invalid, but the roles that are bound to its name apply again: delete it if it was revoked")
	}
}

func checkSecret(p *planner, s *Step) {
	if !isAccountToken(s.saved) {
		if s.Action == Revert {
			s.Note = "a database or another service may still expect the current value"
		}
		return
	}
	account := Ref{kindAccount, s.saved.GetAnnotations()[corev1.ServiceAccountNameKey]}
	switch {
	case s.Action == Revert: // Its labels record that the token was used, or was invalidated.
		s.omit("existing tokens are not changed")
	case p.survived(account): // The claims of such a token have no time or nonce, so the new token can equal the old one.
		s.cancel("deleting it revoked its token, which could become valid again: create a token Secret with another name")
	case p.result(account) == nil && account.Name != "default":
		s.cancel("it would be deleted at once, because %s is missing: restore that too", account)
	default:
		s.Note = "it gets a new token"
	}
}

func checkRole(p *planner, s *Step) {
	if len(s.addedItems("rules")) == 0 {
		return
	}
	var holders []string
	for _, binding := range p.live.ofKind(kindRoleBinding) {
		if text(binding, "roleRef", "kind") == "Role" && text(binding, "roleRef", "name") == s.Name {
			holders = append(holders, p.withoutReturningAccounts(items(binding, "subjects"))...)
		}
	}
	switch {
	case len(holders) > 0 && p.withholdsAccess():
		s.withhold(holders)
	case s.Action == Revert || p.namespaceSurvived():
		s.warn("it grants the permissions in the snapshot again: remove those that were revoked since")
	}
}

func checkRoleBinding(p *planner, s *Step) {
	added := s.addedItems("subjects")
	if revoked := p.withoutReturningAccounts(added); len(revoked) > 0 && p.withholdsAccess() {
		s.withhold(revoked)
		return
	}
	var subjects []string
	for _, subject := range added {
		if p.localAccount(subject) == "" || s.Action == Revert || p.namespaceSurvived() { // The accounts of a deleted namespace have no valid tokens.
			subjects = append(subjects, describeSubject(subject))
		}
	}
	if len(subjects) > 0 {
		s.warn("it grants the role %s to %s again: remove any access that was revoked since the snapshot", text(s.saved, "roleRef", "name"), strings.Join(subjects, ", "))
	}
}

// withholdsAccess reports whether missing access counts as revoked. An operator who selects objects has asked for them.
func (p *planner) withholdsAccess() bool { return p.namespaceSurvived() && len(p.options.Include) == 0 }

func (s *Step) withhold(subjects []string) {
	s.cancel("it would give %s access that was removed after the snapshot: if that was a mistake, run the restore again with --include %s",
		strings.Join(subjects, ", "), s.Ref)
}

// withoutReturningAccounts describes the subjects, except for the ServiceAccounts of the workloads that the restore
// recreates or gives other images. Those need the access that they had.
func (p *planner) withoutReturningAccounts(subjects []map[string]any) (others []string) {
	if p.returningAccounts == nil {
		p.returningAccounts = map[string]bool{}
		for _, s := range p.steps {
			if s.writes() && len(podTemplate(s.saved).Object) > 0 && (s.live == nil || !slices.Equal(containerImages(s.saved), containerImages(s.live))) {
				p.returningAccounts[cmp.Or(text(podTemplate(s.saved), "spec", "serviceAccountName"), "default")] = true
			}
		}
	}
	for _, subject := range subjects {
		if !p.returningAccounts[p.localAccount(subject)] {
			others = append(others, describeSubject(subject))
		}
	}
	return others
}

func containerImages(workload *object) (images []string) {
	for _, container := range items(podTemplate(workload), "spec", "containers") {
		images = append(images, fmt.Sprint(container["image"]))
	}
	return images
}

// localAccount returns the name of a subject that is a ServiceAccount of the restored namespace, or "".
func (p *planner) localAccount(subject map[string]any) string {
	namespace, _ := subject["namespace"].(string)
	if subject["kind"] != kindAccount || namespace != "" && namespace != p.saved.namespace {
		return ""
	}
	name, _ := subject["name"].(string)
	return name
}

func describeSubject(subject map[string]any) string {
	return fmt.Sprint(subject["kind"], " ", subject["name"])
}

// addedItems returns the items of a list that the saved object has and the live one lacks.
func (s *Step) addedItems(path ...string) []map[string]any {
	return slices.DeleteFunc(items(s.saved, path...), func(saved map[string]any) bool {
		return s.live != nil && slices.ContainsFunc(items(s.live, path...), func(live map[string]any) bool { return reflect.DeepEqual(saved, live) })
	})
}

func checkNetworkPolicy(p *planner, s *Step) {
	if (s.changes("spec") || s.changes("specs")) && (s.Action == Revert || p.namespaceSurvived()) {
		s.warn("its old rules apply to the current pods: check that they allow no traffic that was blocked since, and block none that is needed now")
	}
}
