package statefulset

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/revision"
)

func TestNewPod_IgnoresNamespaceInRevision(t *testing.T) {
	var stored appsv1.ControllerRevision
	stored.Data.Raw = []byte(`{"metadata": {"namespace": "other", "name": "other"},
		"spec": {"template": {"metadata": {"namespace": "other", "name": "other"}}}}`)
	template, err := revision.Template(&stored)
	if err != nil {
		t.Fatal(err)
	}
	got := newPod(&appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: "db"}}, template, "db-1", 0)
	if got.Namespace != "team" || got.Name != "db-0" {
		t.Errorf("got pod %s/%s, want team/db-0", got.Namespace, got.Name)
	}
}
