package objectlimits

import (
	"testing"

	"k8s.io/kubernetes/pkg/apis/rbac"
)

func TestCheckChange_StoredObjectPastALimitCanChangeOtherwise(t *testing.T) {
	role := func(names int, labels map[string]string) *rbac.Role {
		one := []string{"a"}
		r := &rbac.Role{Rules: []rbac.PolicyRule{{Verbs: one, APIGroups: one, Resources: one, ResourceNames: make([]string, names)}}}
		r.Labels = labels
		return r
	}
	stored := role(maxRolePermissions+1, nil)
	if labelled := role(maxRolePermissions+1, map[string]string{"a": "b"}); checkChange(labelled, stored, measure(labelled)) != nil {
		t.Error("got a refusal of a new label, want none")
	}
	if wider := role(maxRolePermissions+2, nil); checkChange(wider, stored, measure(wider)) == nil {
		t.Error("got no refusal of one more name")
	}
}
