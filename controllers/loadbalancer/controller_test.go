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

	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func balanced(name string, change func(*corev1.Service)) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeLoadBalancer, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}, Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80}}}}
	if change != nil {
		change(s)
	}
	return s
}

func pools(all map[string]string) *fake.FakeDynamicClient {
	var objects []apiruntime.Object
	for name, addresses := range all {
		objects = append(objects, &unstructured.Unstructured{Object: map[string]any{"apiVersion": "network.tripod.dev/v1", "kind": kind,
			"metadata": map[string]any{"name": name}, "spec": map[string]any{"addresses": []any{addresses}}}})
	}
	return fake.NewSimpleDynamicClientWithCustomListKinds(apiruntime.NewScheme(), map[schema.GroupVersionResource]string{
		resource: kind + "List", bgpPeers: "BGPPeerList", definitions: "CustomResourceDefinitionList"}, objects...)
}

func run(t *testing.T, c *runtimetest.Cluster, custom *fake.FakeDynamicClient, cfg Config) *runtime.Group {
	t.Helper()
	return c.Run(t, map[string]runtime.Builder{"loadbalancer": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, custom, cfg) }})
}

// shows waits until the Services have these addresses, by name.
func shows(t *testing.T, c *runtimetest.Cluster, want map[string]string) {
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

func TestServicesGetAddressesAndKeepThem(t *testing.T) {
	other := "example.com/other"
	c := runtimetest.New(t,
		balanced("web", nil),
		balanced("theirs", func(s *corev1.Service) { s.Spec.LoadBalancerClass = &other }),
		balanced("elsewhere", func(s *corev1.Service) {
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "198.51.100.7"}}
		}),
		balanced("replaced", func(s *corev1.Service) { // by somebody who dropped the annotation
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.102"}}
		}),
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "192.0.2.100"}}}},
	)
	custom := pools(map[string]string{"office": "192.0.2.100-192.0.2.109"})
	g := run(t, c, custom, Config{Reserved: addrs("192.0.2.101")})
	shows(t, c, map[string]string{"web": "192.0.2.103", "theirs": "", "elsewhere": "198.51.100.7", "replaced": "192.0.2.102"})
	c.Settle(t)
	for name, want := range map[string]string{"web": "192.0.2.103@office", "replaced": "192.0.2.102@office", "elsewhere": "", "theirs": ""} {
		s, err := c.CoreV1().Services("default").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil || s.Annotations[pool.GivenKey] != want {
			t.Errorf("%s is marked %q, %v", name, s.Annotations[pool.GivenKey], err)
		}
	}
	if !slices.Contains(c.Events.All(), "AddressAssigned: 192.0.2.103, of AddressPool office") {
		t.Errorf("events: %v", c.Events.All())
	}
	runtimetest.Eventually(t, func() string {
		u, err := custom.Resource(resource).Get(t.Context(), "office", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if n, _, _ := unstructured.NestedInt64(u.Object, "status", "assigned"); n != 2 {
			return fmt.Sprintf("the pool tells of %d addresses", n)
		}
		return ""
	})
	if waits, err := g.Explain("loadbalancer", "default", "theirs"); err != nil || len(waits) != 1 || !strings.Contains(waits[0].For, "no AddressPool is for Services of its loadBalancerClass") {
		t.Errorf("%v, %v", waits, err)
	}
	if waits, err := g.Explain("loadbalancer", "default", "web"); err != nil || len(waits) != 0 {
		t.Errorf("%v, %v", waits, err)
	}
}

func TestWithoutPoolsNothingIsWritten(t *testing.T) {
	c := runtimetest.New(t, balanced("web", nil), balanced("elsewhere", func(s *corev1.Service) {
		s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{Hostname: "lb.example.com"}}
	}))
	run(t, c, pools(nil), Config{})
	c.Settle(t)
	if n := c.Writes(); n != 0 || len(c.Events.All()) != 0 {
		t.Errorf("%d writes, events %v", n, c.Events.All())
	}
}

func TestThePoolOfTheConfiguration(t *testing.T) {
	c := runtimetest.New(t, balanced("web", nil))
	custom := pools(nil)
	run(t, c, custom, Config{Addresses: ranges(t, "192.0.2.128/28")})
	shows(t, c, map[string]string{"web": "192.0.2.128"})
	if _, err := custom.Resource(definitions).Get(t.Context(), "addresspools.network.tripod.dev", metav1.GetOptions{}); err != nil {
		t.Error(err)
	}
}

func TestTheConfiguredPoolIsTheOperatorsWithoutItsMark(t *testing.T) {
	custom := pools(map[string]string{configured: "192.0.2.1"})
	c := &controller{dynamic: custom, first: ranges(t, "192.0.2.128/28")}
	if err := c.ensureConfigured(t.Context()); err != nil {
		t.Fatal(err)
	}
	u, err := custom.Resource(resource).Get(t.Context(), configured, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if all, _, _ := unstructured.NestedStringSlice(u.Object, "spec", "addresses"); !slices.Equal(all, []string{"192.0.2.1"}) {
		t.Errorf("%v", all)
	}
}

// Nobody knows whether a request was carried out that ended in an error: its address is nobody else's until it is known.
func TestAnAddressThatMayHaveBeenGivenIsNobodyElses(t *testing.T) {
	c := runtimetest.New(t, balanced("first", nil), balanced("second", nil))
	var failures atomic.Int32
	c.PrependReactor("patch", "services", func(a clienttesting.Action) (bool, apiruntime.Object, error) {
		if a.(clienttesting.PatchAction).GetName() != "first" || failures.Add(1) > 3 {
			return false, nil, nil
		}
		if failures.Load() == 1 { // carried out, and its answer lost
			if _, _, err := clienttesting.ObjectReaction(c.Tracker())(a); err != nil {
				t.Error(err)
			}
		}
		return true, nil, apierrors.NewInternalError(errors.New("the answer was lost"))
	})
	run(t, c, pools(map[string]string{"office": "192.0.2.100-192.0.2.101"}), Config{})
	shows(t, c, map[string]string{"first": "192.0.2.100", "second": "192.0.2.101"})
}

func TestANewLeaderKeepsTheAddresses(t *testing.T) {
	custom := pools(map[string]string{"office": "192.0.2.100-192.0.2.120"})
	c := runtimetest.New(t, balanced("b", nil))
	run(t, c, custom, Config{})
	shows(t, c, map[string]string{"b": "192.0.2.100"})
	c.Informers = c.NewInformers()
	older := balanced("a", func(s *corev1.Service) { s.CreationTimestamp = metav1.Unix(1, 0) })
	if _, err := c.CoreV1().Services("default").Create(context.Background(), older, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	run(t, c, custom, Config{})
	shows(t, c, map[string]string{"a": "192.0.2.101", "b": "192.0.2.100"})
}

func TestWhatCannotBeAskedForIsRefused(t *testing.T) {
	office := []*addressPool{{name: "office", ranges: ranges(t, "192.0.2.100", "2001:db8::7")}}
	for asked, want := range map[string]string{"192.0.2.1OO": "is no address", "2001:db8::7": "of a family that the Service has not"} {
		s := read(balanced("web", func(s *corev1.Service) { s.Spec.LoadBalancerIP = asked }), nil, office)
		if a := plan([]*service{s}, office, nil)[s.uid]; len(a.given) > 0 || !strings.Contains(a.why, want) {
			t.Errorf("%s: %+v", asked, a)
		}
	}
}

func TestMarkAndFinalizerFollowTheServiceAndItsPool(t *testing.T) {
	c := runtimetest.New(t, balanced("web", nil),
		balanced("theirs", func(s *corev1.Service) { s.Spec.Type, s.Finalizers = corev1.ServiceTypeClusterIP, []string{finalizer} }),
		balanced("unmarked-internal", func(s *corev1.Service) {
			s.Spec.Type, s.Finalizers = corev1.ServiceTypeClusterIP, []string{finalizer, ownFinalizer}
		}),
		balanced("unmarked-outside", func(s *corev1.Service) { // its pool has shrunk
			s.Finalizers = []string{finalizer, ownFinalizer}
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.120"}}
		}),
		balanced("unmarked-pending", func(s *corev1.Service) {
			s.Spec.LoadBalancerIP, s.Finalizers = "192.0.2.121", []string{finalizer, ownFinalizer}
		}),
		balanced("deleted", func(s *corev1.Service) {
			s.DeletionTimestamp, s.Finalizers = new(metav1.Now()), []string{finalizer, "example.com/other"}
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.101"}}
		}))
	custom := pools(map[string]string{"office": "192.0.2.100-192.0.2.101"})
	run(t, c, custom, Config{})
	has := func(name, mark string, finalizers ...string) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			s, err := c.CoreV1().Services("default").Get(t.Context(), name, metav1.GetOptions{})
			if err != nil || s.Annotations[pool.GivenKey] != mark || !slices.Equal(s.Finalizers, finalizers) {
				return fmt.Sprint(s, err)
			}
			return ""
		})
	}
	has("web", "192.0.2.100@office", finalizer, ownFinalizer)
	has("deleted", "192.0.2.101@office", "example.com/other")
	runtimetest.Eventually(t, func() string { // this API has no versions: a status that is written late would undo the change
		u, err := custom.Resource(resource).Patch(t.Context(), "office", types.MergePatchType, []byte(`{"spec":{"announce":["BGP"]}}`), metav1.PatchOptions{})
		if s, _ := c.CoreV1().Services("default").Get(t.Context(), "web", metav1.GetOptions{}); s.Annotations[pool.GivenKey] != "192.0.2.100@office/bgp" {
			return fmt.Sprint(s.Annotations, u, err)
		}
		return ""
	})
	if _, err := c.CoreV1().Services("default").Patch(t.Context(), "web", types.MergePatchType, []byte(`{"spec":{"type":"ClusterIP"}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	has("web", "")
	has("unmarked-internal", "")
	has("unmarked-outside", "")
	has("unmarked-pending", "")
	has("theirs", "", finalizer)
}
