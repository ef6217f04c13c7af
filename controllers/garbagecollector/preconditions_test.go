package garbagecollector

import (
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"
)

// An object can be adopted or replaced between the read and the delete. The preconditions make the API server
// refuse the delete in that case; the fake client ignores them, so the test reads them from the request.
func TestCollect_DeletesOnlyTheVersionThatItRead(t *testing.T) {
	dependent := pod("dependent", owner("Widget", "gone"))
	dependent.ResourceVersion = "42"
	want := &metav1.Preconditions{UID: &dependent.UID, ResourceVersion: &dependent.ResourceVersion}
	w := start(t, []*metav1.APIResourceList{core(), custom()}, dependent)
	w.waitNames(t, pods, "")

	deletes := 0
	for _, action := range w.client.Actions() {
		if request, ok := action.(clienttesting.DeleteActionImpl); ok {
			deletes++
			if got := request.DeleteOptions.Preconditions; !reflect.DeepEqual(got, want) {
				t.Errorf("got the preconditions %v, want %v", got, want)
			}
		}
	}
	if deletes == 0 {
		t.Error("got no delete request, want one")
	}
}
