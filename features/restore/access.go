package restore

import (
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
	if len(s.addedItems("rules")) > 0 && (s.Action == Revert || p.namespaceSurvived()) {
		s.warn("it grants the permissions in the snapshot again: remove those that were revoked since")
	}
}

func checkRoleBinding(p *planner, s *Step) {
	var subjects []string
	for _, subject := range s.addedItems("subjects") {
		namespace, _ := subject["namespace"].(string)
		isLocal := subject["kind"] == kindAccount && (namespace == "" || namespace == p.saved.namespace)
		if !isLocal || s.Action == Revert || p.namespaceSurvived() { // The accounts of a deleted namespace have no valid tokens.
			subjects = append(subjects, fmt.Sprint(subject["kind"], " ", subject["name"]))
		}
	}
	if len(subjects) > 0 {
		s.warn("it grants the role %s to %s again: remove any access that was revoked since the snapshot", text(s.saved, "roleRef", "name"), strings.Join(subjects, ", "))
	}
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
