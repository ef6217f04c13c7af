package endpointslice

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestEndpoints_FollowADeletedAndReturningNode(t *testing.T) {
	web := map[string]string{"app": "web"}
	node := func(name string) *corev1.Node { return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}} }
	pod := func(node, ip string) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Name: "web-" + node, Namespace: "default", Labels: web},
			Spec:       corev1.PodSpec{NodeName: node},
			Status:     corev1.PodStatus{PodIP: ip, PodIPs: []corev1.PodIP{{IP: ip}}},
		}
	}
	c := runtimetest.New(t, node("a"), node("b"), pod("a", "192.0.2.1"), pod("b", "192.0.2.2"), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "default"},
		Spec:       corev1.ServiceSpec{Selector: web, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}},
	})
	c.Run(t, map[string]runtime.Builder{"endpointslice": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q) }})
	awaitNodes := func(want ...string) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			list, err := c.DiscoveryV1().EndpointSlices("default").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				return err.Error()
			}
			var got []string
			for _, s := range list.Items {
				for _, e := range s.Endpoints {
					got = append(got, *e.NodeName)
				}
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Sprintf("got endpoints on the nodes %v, want %v", got, want)
			}
			return ""
		})
	}
	awaitNodes("a", "b")
	if err := c.CoreV1().Nodes().Delete(t.Context(), "b", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitNodes("a")
	if _, err := c.CoreV1().Nodes().Create(t.Context(), node("b"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitNodes("a", "b")
}
