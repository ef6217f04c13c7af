package loadbalancer

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// waitProblem waits until the pool's status.problem and the Service's explanation both contain want. If want is "",
// both must be empty.
func waitProblem(t *testing.T, custom dynamic.Interface, g *runtime.Group, name, service, want string) {
	t.Helper()
	runtimetest.Eventually(t, func() string {
		u, err := custom.Resource(addressPoolsGVR).Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if got, _, _ := unstructured.NestedString(u.Object, "status", "problem"); (got == "") != (want == "") || !strings.Contains(got, want) {
			return fmt.Sprintf("the problem of %s is %q, want %q", name, got, want)
		}
		if waits, err := g.Explain("loadbalancer", "default", service); err != nil || (len(waits) == 0) != (want == "") || !strings.Contains(fmt.Sprint(waits), want) {
			return fmt.Sprintf("%s waits for %v, %v; want %q", service, waits, err, want)
		}
		return ""
	})
}

func TestPools_ExcludePodAndServiceCIDRs(t *testing.T) {
	c := runtimetest.New(t,
		newLoadBalancer("below", func(s *corev1.Service) { s.Spec.LoadBalancerIP = "10.95.255.254" }),
		newLoadBalancer("inside", func(s *corev1.Service) { s.Spec.LoadBalancerIP = "10.96.0.10" }),
		newLoadBalancer("any", nil),
		newLoadBalancer("six", func(s *corev1.Service) { s.Spec.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol} }),
		newLoadBalancer("had", func(s *corev1.Service) {
			s.Annotations = map[string]string{pool.GivenKey: "10.96.7.7@across"}
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.96.7.7"}}
		}))
	custom := fakePoolClient(map[string]string{"across": "10.95.255.254-10.97.0.9", "within": "fd00:10:244:7::/64"})
	g := startController(t, c, custom, Config{Networks: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16"), netip.MustParsePrefix("fd00:10:244::/48")}})
	waitProblem(t, custom, g, "across", "inside", "addresses in 10.96.0.0/16")
	waitProblem(t, custom, g, "within", "six", "addresses in fd00:10:244::/48")
	waitAddresses(t, c, map[string]string{"below": "10.95.255.254", "inside": "", "any": "10.97.0.1", "six": "", "had": "10.96.7.7"})
}

func TestPools_ReportMissingBGPPeer(t *testing.T) {
	for peers, want := range map[string]string{"[top]": "there is no BGPPeer top", "[]": "there is no BGPPeer to announce"} {
		t.Run(peers, func(t *testing.T) {
			c, custom := runtimetest.New(t, newLoadBalancer("web", nil)), fakePoolClient(nil)
			add := func(text string) {
				if err := custom.Tracker().Add(definition([]byte("{apiVersion: network.tripod.dev/v1, " + text + "}"))); err != nil {
					t.Fatal(err)
				}
			}
			add("kind: AddressPool, metadata: {name: rack}, spec: {addresses: [198.51.100.7], announce: [BGP], bgp: {peers: " + peers + "}}")
			g := startController(t, c, custom, Config{})
			waitAddresses(t, c, map[string]string{"web": "198.51.100.7"})
			waitProblem(t, custom, g, "rack", "web", want)
			runtimetest.Eventually(t, func() string { return runtimetest.Watching(custom.Actions()) })
			add("kind: BGPPeer, metadata: {name: top}")
			waitProblem(t, custom, g, "rack", "web", "")
			if all := fmt.Sprint(c.Events.All()); strings.Count(all, "NotAnnounced: AddressPool rack: "+want) != 1 {
				t.Errorf("got events %s, want one NotAnnounced event", all)
			}
		})
	}
}
