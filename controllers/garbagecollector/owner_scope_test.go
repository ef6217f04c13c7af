package garbagecollector

import (
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCollect_NamespacedOwnerDoesNotTakeAClusterWideObjectWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, []*metav1.APIResourceList{core()}, pod("top"), pod("dependent", owner("Pod", "top")), item("v1", "Node", "", "kept", owner("Pod", "top")))
		time.Sleep(time.Second)
		must(t, w.client.Tracker().Delete(pods, "ns", "top"))
		time.Sleep(time.Second)
		if got := w.names(t, pods); got != "" {
			t.Errorf("got the pods %q, want none", got)
		}
		if got := w.names(t, nodes); got != "kept" {
			t.Errorf("got the nodes %q, want the one whose owner cannot be resolved", got)
		}
	})
}
