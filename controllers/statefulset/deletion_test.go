package statefulset

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestForegroundDeletion_CreatesNoRevision(t *testing.T) {
	set := newSet(1)
	set.DeletionTimestamp, set.Finalizers = new(metav1.Now()), []string{metav1.FinalizerDeleteDependents}
	c := runtimetest.New(t, set)
	start(t, c)
	c.Settle(t)
	reconciled := false
	for _, action := range c.Actions() {
		reconciled = reconciled || action.Matches("update", "statefulsets")
		if action.Matches("create", "controllerrevisions") {
			t.Fatal("got a new ControllerRevision, want none")
		}
	}
	if !reconciled {
		t.Error("got no update of the status, want one")
	}
}
