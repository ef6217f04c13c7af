package clusterroleaggregation

import (
	"reflect"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAggregate_KeepsFirstOfEqualRules(t *testing.T) {
	selected := map[string]string{"aggregate": "true"}
	pods := rbacv1.PolicyRule{Verbs: []string{"get"}, Resources: []string{"pods"}}
	podsWithEmptyList := rbacv1.PolicyRule{Verbs: []string{"get"}, Resources: []string{"pods"}, ResourceNames: []string{}}
	podsAsName := rbacv1.PolicyRule{Verbs: []string{"get"}, ResourceNames: []string{"pods"}}
	role := &rbacv1.ClusterRole{Name: "view", AggregationRule: &rbacv1.AggregationRule{ClusterRoleSelectors: []metav1.LabelSelector{{MatchLabels: selected}}}}
	got, err := aggregate(role, []*rbacv1.ClusterRole{
		{Name: "b", Labels: selected, Rules: []rbacv1.PolicyRule{podsAsName, podsWithEmptyList}},
		{Name: "a", Labels: selected, Rules: []rbacv1.PolicyRule{pods, pods}},
		{Name: "unselected", Rules: []rbacv1.PolicyRule{{Verbs: []string{"*"}}}},
	})
	if want := []rbacv1.PolicyRule{pods, podsAsName}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
