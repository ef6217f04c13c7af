package garbagecollector

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clienttesting "k8s.io/client-go/testing"
)

func TestOwnerReference_InvalidNameIsNotRequested(t *testing.T) {
	for _, name := range []string{"web/status", "../nodes/n1", "..", ".", "web%2Fstatus"} {
		t.Run(name, func(t *testing.T) {
			w := start(t, []*metav1.APIResourceList{core()}, pod("web"), pod("dependent", owner("Pod", name), owner("Node", name)))
			w.waitNames(t, pods, "web")
			for _, action := range w.client.Actions() {
				if get, ok := action.(clienttesting.GetAction); ok && get.GetName() == name {
					t.Errorf("got a request for %s %q, want none", get.GetResource().Resource, name)
				}
			}
		})
	}
}
