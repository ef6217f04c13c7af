package loadbalancer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// startWithTwoServicesSharingAddress starts the controller with the Services "older" (port 80) and "younger" (port 443) at 192.0.2.100.
func startWithTwoServicesSharingAddress(t *testing.T, pinned string) *runtimetest.Cluster {
	t.Helper()
	sharing := func(created int64, port int32) func(*corev1.Service) {
		return func(s *corev1.Service) {
			s.CreationTimestamp, s.Annotations = metav1.Unix(created, 0), map[string]string{pool.ShareKey: "web"}
			s.Spec.Ports[0].Port, s.Spec.Selector, s.Spec.LoadBalancerIP = port, map[string]string{"app": "web"}, pinned
		}
	}
	c := runtimetest.New(t, newLoadBalancer("older", sharing(1, 80)), newLoadBalancer("younger", sharing(2, 443)))
	startController(t, c, fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.109"}), Config{})
	waitAddresses(t, c, map[string]string{"older": "192.0.2.100", "younger": "192.0.2.100"})
	return c
}

func patchService(t *testing.T, c *runtimetest.Cluster, name, patch string) {
	t.Helper()
	if _, err := c.CoreV1().Services("default").Patch(t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

func awaitEvent(t *testing.T, c *runtimetest.Cluster, want string) {
	t.Helper()
	runtimetest.Eventually(t, func() string {
		if got := c.Events.All(); !slices.ContainsFunc(got, func(e string) bool { return strings.Contains(e, want) }) {
			return fmt.Sprintf("got events %q, want one with %q", got, want)
		}
		return ""
	})
}

const localTrafficPolicyPatch = `{"spec":{"externalTrafficPolicy":"Local"}}`

func TestSharedAddress_EditedServiceLosesAddress(t *testing.T) {
	for name, patch := range map[string]string{
		"same port":           `{"spec":{"ports":[{"protocol":"TCP","port":80},{"protocol":"TCP","port":443}]}}`,
		"policy Local":        localTrafficPolicyPatch,
		"share key removed":   `{"metadata":{"annotations":{"` + pool.ShareKey + `":null}}}`,
		"annotations removed": `{"metadata":{"annotations":null}}`,
	} {
		for pinned, want := range map[string]string{"": "192.0.2.101", "192.0.2.100": ""} {
			t.Run(name+"/pinned="+pinned, func(t *testing.T) {
				c := startWithTwoServicesSharingAddress(t, pinned)
				patchService(t, c, "older", patch)
				waitAddresses(t, c, map[string]string{"older": want, "younger": "192.0.2.100"})
				awaitEvent(t, c, "AddressLost: the Service gives up 192.0.2.100, which is the address of Service default/younger")
			})
		}
	}
}

func TestSharedAddress_ReturnsWhenEditsMatchAgain(t *testing.T) {
	c := startWithTwoServicesSharingAddress(t, "")
	patchService(t, c, "older", localTrafficPolicyPatch)
	waitAddresses(t, c, map[string]string{"older": "192.0.2.101", "younger": "192.0.2.100"})
	patchService(t, c, "younger", localTrafficPolicyPatch)
	waitAddresses(t, c, map[string]string{"older": "192.0.2.100", "younger": "192.0.2.100"})
	patchService(t, c, "older", `{"spec":{"type":"ClusterIP"}}`)
	runtimetest.Eventually(t, func() string {
		s, err := c.CoreV1().Services("default").Get(t.Context(), "older", metav1.GetOptions{})
		if err != nil || len(s.Status.Conditions) > 0 || len(s.Annotations) != 1 {
			return fmt.Sprintf("got %v, %v; want no condition and only the share key", s, err)
		}
		return ""
	})
}
