package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func newLoadBalancer(name string, change func(*corev1.Service)) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeLoadBalancer, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}, Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}}}}
	if change != nil {
		change(s)
	}
	return s
}

func fakePoolClient(all map[string]string) *fake.FakeDynamicClient {
	var objects []apiruntime.Object
	for name, addresses := range all {
		objects = append(objects, &unstructured.Unstructured{Object: map[string]any{"apiVersion": "network.tripod.dev/v1", "kind": kind,
			"metadata": map[string]any{"name": name}, "spec": map[string]any{"addresses": []any{addresses}}}})
	}
	return fake.NewSimpleDynamicClientWithCustomListKinds(apiruntime.NewScheme(), map[schema.GroupVersionResource]string{
		addressPoolsGVR: kind + "List", bgpPeersGVR: "BGPPeerList", crdsGVR: "CustomResourceDefinitionList"}, objects...)
}

func startController(t *testing.T, c *runtimetest.Cluster, custom *fake.FakeDynamicClient, cfg Config) *runtime.Group {
	t.Helper()
	return c.Run(t, map[string]runtime.Builder{"loadbalancer": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, custom, cfg) }})
}

// waitAddresses waits until the named Services have these addresses.
func waitAddresses(t *testing.T, c *runtimetest.Cluster, want map[string]string) {
	t.Helper()
	runtimetest.Eventually(t, func() string {
		for name, addr := range want {
			s, err := c.CoreV1().Services("default").Get(t.Context(), name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			var have []string
			for _, in := range s.Status.LoadBalancer.Ingress {
				have = append(have, in.IP+in.Hostname)
			}
			if strings.Join(have, " ") != addr {
				return fmt.Sprintf("%s has %v, want %s; ", name, have, addr)
			}
		}
		return ""
	})
}

func TestController_AssignsAndKeepsAddresses(t *testing.T) {
	other := "example.com/other"
	c := runtimetest.New(t,
		newLoadBalancer("web", nil),
		newLoadBalancer("theirs", func(s *corev1.Service) { s.Spec.LoadBalancerClass = &other }),
		newLoadBalancer("elsewhere", func(s *corev1.Service) {
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "198.51.100.7"}}
		}),
		newLoadBalancer("replaced", func(s *corev1.Service) { // the replacement dropped the annotation
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.102"}}
		}),
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.100"}}}},
	)
	custom := fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.109"})
	g := startController(t, c, custom, Config{Reserved: parseAddrs("192.0.2.101")})
	waitAddresses(t, c, map[string]string{"web": "192.0.2.103", "theirs": "", "elsewhere": "198.51.100.7", "replaced": "192.0.2.102"})
	c.Settle(t)
	for name, want := range map[string]string{"web": "192.0.2.103@office", "replaced": "192.0.2.102@office", "elsewhere": "", "theirs": ""} {
		s, err := c.CoreV1().Services("default").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || s.Annotations[pool.GivenKey] != want {
			t.Errorf("%s: got annotation %q, %v; want %q", name, s.Annotations[pool.GivenKey], err, want)
		}
	}
	if !slices.Contains(c.Events.All(), "AddressAssigned: assigned 192.0.2.103 from AddressPool office") {
		t.Errorf("got events %v, want AddressAssigned for 192.0.2.103", c.Events.All())
	}
	runtimetest.Eventually(t, func() string {
		u, err := custom.Resource(addressPoolsGVR).Get(t.Context(), "office", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if n, _, _ := unstructured.NestedInt64(u.Object, "status", "assigned"); n != 2 {
			return fmt.Sprintf("got status.assigned = %d, want 2", n)
		}
		return ""
	})
	if waits, err := g.Explain("loadbalancer", "default", "theirs"); err != nil || len(waits) != 1 || !strings.Contains(waits[0].For, "no AddressPool matches its loadBalancerClass") {
		t.Errorf("got %v, %v; want one entry about the loadBalancerClass", waits, err)
	}
	if waits, err := g.Explain("loadbalancer", "default", "web"); err != nil || len(waits) != 0 {
		t.Errorf("got %v, %v; want no entries", waits, err)
	}
}

func TestController_NoWritesWithoutPools(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("web", nil), newLoadBalancer("elsewhere", func(s *corev1.Service) {
		s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{Hostname: "lb.example.com"}}
	}))
	startController(t, c, fakePoolClient(nil), Config{})
	c.Settle(t)
	if n := c.Writes(); n != 0 || len(c.Events.All()) != 0 {
		t.Errorf("got %d writes and events %v, want none", n, c.Events.All())
	}
}

func TestController_InstallsTheCRDs(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("web", nil))
	custom := fakePoolClient(map[string]string{"default": "192.0.2.128/28"})
	startController(t, c, custom, Config{})
	waitAddresses(t, c, map[string]string{"web": "192.0.2.128"})
	if _, err := custom.Resource(crdsGVR).Get(t.Context(), "addresspools.network.tripod.dev", metav1.GetOptions{}); err != nil {
		t.Error(err)
	}
}

// A write that returned an error may still have been applied. Its address stays reserved until the outcome is known.
func TestController_UnconfirmedWriteReservesAddress(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("first", nil), newLoadBalancer("second", nil))
	var failures atomic.Int32
	c.PrependReactor("patch", "services", func(a clienttesting.Action) (bool, apiruntime.Object, error) {
		if a.(clienttesting.PatchAction).GetName() != "first" || failures.Add(1) > 3 {
			return false, nil, nil
		}
		if failures.Load() == 1 { // apply the patch, but lose the response
			if _, _, err := clienttesting.ObjectReaction(c.Tracker())(a); err != nil {
				t.Error(err)
			}
		}
		return true, nil, apierrors.NewInternalError(errors.New("the answer was lost"))
	})
	startController(t, c, fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.101"}), Config{})
	waitAddresses(t, c, map[string]string{"first": "192.0.2.100", "second": "192.0.2.101"})
}

func TestController_NewLeaderKeepsAddresses(t *testing.T) {
	custom := fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.120"})
	c := runtimetest.New(t, newLoadBalancer("b", nil))
	startController(t, c, custom, Config{})
	waitAddresses(t, c, map[string]string{"b": "192.0.2.100"})
	c.Informers = c.NewInformers()
	older := newLoadBalancer("a", func(s *corev1.Service) { s.CreationTimestamp = metav1.Unix(1, 0) })
	if _, err := c.CoreV1().Services("default").Create(context.Background(), older, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	startController(t, c, custom, Config{})
	waitAddresses(t, c, map[string]string{"a": "192.0.2.101", "b": "192.0.2.100"})
}

func TestPlan_RejectsInvalidRequest(t *testing.T) {
	office := []*addressPool{{name: "office", ranges: parseRanges(t, "192.0.2.100", "2001:db8::7")}}
	for requested, want := range map[string]string{"192.0.2.1OO": "is not a valid IP address", "2001:db8::7": "is not in an IP family of the Service"} {
		s := readService(newLoadBalancer("web", func(s *corev1.Service) { s.Spec.LoadBalancerIP = requested }), nil, office)
		if a := planAllocations([]*service{s}, office, nil)[s.uid]; len(a.addresses) > 0 || !strings.Contains(a.missingAddrReason, want) {
			t.Errorf("%s: got %+v, want no address and a reason with %q", requested, a, want)
		}
	}
}

func TestController_MaintainsAnnotationAndFinalizers(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("web", nil),
		newLoadBalancer("theirs", func(s *corev1.Service) { s.Spec.Type, s.Finalizers = corev1.ServiceTypeClusterIP, []string{finalizer} }),
		newLoadBalancer("unmarked-internal", func(s *corev1.Service) {
			s.Spec.Type, s.Finalizers = corev1.ServiceTypeClusterIP, []string{finalizer, ownFinalizer}
		}),
		newLoadBalancer("unmarked-outside", func(s *corev1.Service) { // its pool has shrunk
			s.Finalizers = []string{finalizer, ownFinalizer}
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.120"}}
		}),
		newLoadBalancer("unmarked-pending", func(s *corev1.Service) {
			s.Spec.LoadBalancerIP, s.Finalizers = "192.0.2.121", []string{finalizer, ownFinalizer}
		}),
		newLoadBalancer("deleted", func(s *corev1.Service) {
			s.DeletionTimestamp, s.Finalizers = new(metav1.Now()), []string{finalizer, "example.com/other"}
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.101"}}
		}))
	custom := fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.101"})
	startController(t, c, custom, Config{})
	waitMetadata := func(name, annotation string, finalizers ...string) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			s, err := c.CoreV1().Services("default").Get(t.Context(), name, metav1.GetOptions{})
			if err != nil || s.Annotations[pool.GivenKey] != annotation || !slices.Equal(s.Finalizers, finalizers) {
				return fmt.Sprint(s, err)
			}
			return ""
		})
	}
	waitMetadata("web", "192.0.2.100@office", finalizer, ownFinalizer)
	waitMetadata("deleted", "192.0.2.101@office", "example.com/other")
	runtimetest.Eventually(t, func() string { // the fake client has no resource versions, so a late status write can undo the patch
		u, err := custom.Resource(addressPoolsGVR).Patch(t.Context(), "office", types.MergePatchType, []byte(`{"spec":{"announce":["BGP"]}}`), metav1.PatchOptions{})
		if s, _ := c.CoreV1().Services("default").Get(t.Context(), "web", metav1.GetOptions{}); s.Annotations[pool.GivenKey] != "192.0.2.100@office/bgp" {
			return fmt.Sprint(s.Annotations, u, err)
		}
		return ""
	})
	if _, err := c.CoreV1().Services("default").Patch(t.Context(), "web", types.MergePatchType, []byte(`{"spec":{"type":"ClusterIP"}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	waitMetadata("web", "")
	waitMetadata("unmarked-internal", "")
	waitMetadata("unmarked-outside", "")
	waitMetadata("unmarked-pending", "")
	waitMetadata("theirs", "", finalizer)
}
