package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// sink records what Watch says.
type sink struct {
	mu    sync.Mutex
	svcs  map[dataplane.ID]*dataplane.Service
	ready bool
	early int // services known when Ready came
}

func (s *sink) Set(v *dataplane.Service) { s.mu.Lock(); defer s.mu.Unlock(); s.svcs[v.ID] = v }
func (s *sink) Remove(id dataplane.ID)   { s.mu.Lock(); defer s.mu.Unlock(); delete(s.svcs, id) }
func (s *sink) Ready()                   { s.mu.Lock(); defer s.mu.Unlock(); s.ready, s.early = true, len(s.svcs) }
func (s *sink) Healthy() error           { return nil }

func (s *sink) wait(t *testing.T, what string, cond func() bool) {
	t.Helper()
	poll.Until(t, time.Minute, what, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return cond()
	})
}

// watched is a configuration whose informers run until ctx ends.
func watched(ctx context.Context, client kubernetes.Interface) Config {
	f := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(Slim))
	c := Config{Services: f.Core().V1().Services(), Slices: f.Discovery().V1().EndpointSlices(), NodeName: "n1"}
	c.Services.Informer()
	c.Slices.Informer()
	f.Start(ctx.Done())
	return c
}

func TestWatchFollowsTheAPI(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	first := slice(discoveryv1.AddressTypeIPv4, ep("10.244.1.5", "n1"))
	client := fake.NewSimpleClientset(service(nil), first)
	out := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}
	done := make(chan error, 1)
	cfg := watched(ctx, client)
	go func() { done <- Watch(ctx, cfg, out) }()
	id := dataplane.ID{Namespace: "default", Name: "web", Port: "http", Protocol: dataplane.TCP, Family: dataplane.IPv4}
	out.wait(t, "the service", func() bool { return out.ready && out.svcs[id] != nil && len(out.svcs[id].Endpoints) == 1 })
	if out.early != 1 {
		t.Errorf("ready with %d services known, want 1", out.early)
	}

	more := slice(discoveryv1.AddressTypeIPv4, ep("10.244.1.5", "n1"), ep("10.244.2.6", "n2"))
	if _, err := client.DiscoveryV1().EndpointSlices("default").Update(ctx, more, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "a second endpoint", func() bool { return len(out.svcs[id].Endpoints) == 2 })

	renamed := service(func(s *corev1.Service) { s.Spec.Ports[0].Name = "other" })
	if _, err := client.CoreV1().Services("default").Update(ctx, renamed, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	other := id
	other.Port = "other"
	out.wait(t, "the renamed port", func() bool { return out.svcs[id] == nil && out.svcs[other] != nil })

	if err := client.CoreV1().Services("default").Delete(ctx, "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "the removal", func() bool { return len(out.svcs) == 0 })
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}

// names records what Watch says to Names, under the sink's lock: number of slices by Service.
type names struct {
	*sink
	slices map[string]int
	ready  int // Services known when Ready came
}

func (n *names) Update(namespace, name string, svc *corev1.Service, slices []*discoveryv1.EndpointSlice) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.slices[namespace+"/"+name] = len(slices); svc == nil {
		delete(n.slices, namespace+"/"+name)
	}
}

func (n *names) Ready() { n.mu.Lock(); defer n.mu.Unlock(); n.ready = len(n.slices) }

func TestNamesHearOfEveryService(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	headless := service(func(s *corev1.Service) {
		s.Name, s.Spec.ClusterIP, s.Spec.ClusterIPs = "pets", "None", []string{"None"}
	})
	pets := slice(discoveryv1.AddressTypeIPv4, ep("10.244.1.5", "n1"))
	pets.Name, pets.Labels[discoveryv1.LabelServiceName], pets.Labels[corev1.IsHeadlessService] = "pets-1", "pets", ""
	other := service(func(s *corev1.Service) { s.Name, s.Labels = "other", map[string]string{proxyNameLabel: "x"} })
	client := fake.NewSimpleClientset(headless, pets, other)
	out := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}
	all := &names{sink: out, slices: map[string]int{}}
	cfg := watched(ctx, client)
	cfg.Names = all
	done := make(chan error, 1)
	go func() { done <- Watch(ctx, cfg, out) }()
	out.wait(t, "names", func() bool { return all.ready > 0 })
	if all.ready != 2 || all.slices["default/pets"] != 1 || len(out.svcs) != 0 {
		t.Errorf("ready with %d, slices %v, programmed %v", all.ready, all.slices, out.svcs)
	}
	// The fake loses a deletion between the list and the watch, but not a creation. So this waits for the watch too.
	if _, err := client.CoreV1().Services("default").Create(ctx, service(nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "the new Service", func() bool { return len(all.slices) == 3 })
	if err := client.CoreV1().Services("default").Delete(ctx, "pets", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "the removal", func() bool { return len(all.slices) == 2 })
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}

func TestAServiceAtTheNodesOwnAddressIsProgrammedWhileItHasEndpoints(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	client := fake.NewSimpleClientset(service(nil), service(func(s *corev1.Service) { s.Name, s.Spec.ClusterIP, s.Spec.ClusterIPs = "web2", "10.96.0.11", nil }))
	out := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}
	cfg := watched(ctx, client)
	cfg.Own = netip.MustParseAddr("10.96.0.10")
	done := make(chan error, 1)
	go func() { done <- Watch(ctx, cfg, out) }()
	own := dataplane.ID{Namespace: "default", Name: "web", Port: "http", Protocol: dataplane.TCP, Family: dataplane.IPv4}
	out.wait(t, "the first list", func() bool { return out.ready })
	if out.early != 1 || out.svcs[own] != nil {
		t.Errorf("programmed without endpoints: %v", out.svcs)
	}
	s := slice(discoveryv1.AddressTypeIPv4, ep("10.244.1.5", "n1"))
	if _, err := client.DiscoveryV1().EndpointSlices("default").Create(ctx, s, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "the Service with an endpoint", func() bool { return out.svcs[own] != nil })
	if err := client.DiscoveryV1().EndpointSlices("default").Delete(ctx, s.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	out.wait(t, "the node to take over", func() bool { return out.svcs[own] == nil })
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}

func TestZoneHintsFollowTheNodesZone(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	near, far := ep("10.244.1.5", "n1"), ep("10.244.2.6", "n2")
	near.Hints = &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: "a"}}}
	far.Hints = &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: "b"}}}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}
	client := fake.NewSimpleClientset(service(nil), slice(discoveryv1.AddressTypeIPv4, near, far), node)
	out := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}
	cfg := watched(ctx, client)
	f := informers.NewSharedInformerFactory(client, 0)
	cfg.Nodes = f.Core().V1().Nodes()
	cfg.Nodes.Informer()
	done := make(chan error, 1)
	go func() { done <- Watch(ctx, cfg, out) }()
	id := dataplane.ID{Namespace: "default", Name: "web", Port: "http", Protocol: dataplane.TCP, Family: dataplane.IPv4}
	chosen := func() int {
		if s := out.svcs[id]; s != nil {
			return len(s.Select().Cluster)
		}
		return 0
	}
	out.wait(t, "every endpoint while the node is not known", func() bool { return out.ready && chosen() == 2 })
	f.Start(ctx.Done()) // the node comes later than the Services, and gets its zone later still
	f.WaitForCacheSync(ctx.Done())
	label := func(zone string) {
		t.Helper()
		n := node.DeepCopy()
		n.Labels = map[string]string{corev1.LabelTopologyZone: zone}
		if _, err := client.CoreV1().Nodes().Update(ctx, n, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	label("a")
	out.wait(t, "the endpoint of zone a", func() bool { return chosen() == 1 && out.svcs[id].Select().Cluster[0].Local })
	label("b")
	out.wait(t, "the endpoint of zone b", func() bool { return chosen() == 1 && !out.svcs[id].Select().Cluster[0].Local })
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}

func TestHealthCheckNodePortTellsWhetherToSendConnectionsHere(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	l.Close()
	h := newHealthServers(&sink{}, nil)
	defer h.close()
	ask := func() (code int, weight string, local float64) {
		t.Helper()
		r, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/", port))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		var body map[string]any
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, r.Header.Get("X-Load-Balancing-Endpoint-Weight"), body["localEndpoints"].(float64)
	}
	svc := &dataplane.Service{HealthCheckNodePort: uint16(port), ExternalLocal: true, NodePort: 30080}
	for i, local := range []bool{true, false, true} {
		s := *svc
		s.Endpoints = []dataplane.Endpoint{{Ready: true, Local: local}}
		h.update("default/web", []*dataplane.Service{&s})
		code, weight, n := ask()
		if local && (code != 200 || weight != "1" || n != 1) || !local && (code != 503 || weight != "0" || n != 0) {
			t.Errorf("step %d, local endpoint %v: code %d, weight %s, endpoints %v", i, local, code, weight, n)
		}
	}
	four, six := *svc, *svc
	four.Endpoints = []dataplane.Endpoint{{Addr: netip.MustParseAddrPort("10.244.1.2:80"), Ready: true, Local: true}}
	six.Endpoints = []dataplane.Endpoint{{Addr: netip.MustParseAddrPort("[fd00::2]:80"), Ready: true, Local: true}}
	for _, ports := range [][]*dataplane.Service{{&six}, {&four, &six}} {
		h.update("default/web", ports)
		if code, weight, _ := ask(); code != 200 || weight != "1" {
			t.Errorf("one pod in %d families: code %d, weight %s", len(ports), code, weight)
		}
	}
	// The last one here is leaving: what is open goes on, and nothing new is to come.
	leaving := *svc
	leaving.Endpoints = []dataplane.Endpoint{{Serving: true, Terminating: true, Local: true}}
	h.update("default/web", []*dataplane.Service{&leaving})
	if code, weight, n := ask(); code != 503 || weight != "0" || n != 0 {
		t.Errorf("with an endpoint that is leaving: code %d, weight %s, endpoints %v", code, weight, n)
	}
	h.update("default/web", nil)
	if c, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
		c.Close()
		t.Error("the port is open without the service")
	}
}

// The port may be that of a Service whose end is seen later, or of a kube-proxy that is still running.
func TestAHealthCheckNodePortThatIsTakenIsOpenedWhenItIsFree(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	out := &sink{}
	h := newHealthServers(out, slog.New(slog.DiscardHandler))
	defer h.close()
	h.update("default/web", []*dataplane.Service{{HealthCheckNodePort: uint16(l.Addr().(*net.TCPAddr).Port),
		Endpoints: []dataplane.Endpoint{{Ready: true, Local: true}}}})
	l.Close()
	out.wait(t, "the port to answer", func() bool {
		r, err := http.Get("http://" + l.Addr().String())
		if err != nil {
			return false
		}
		defer r.Body.Close()
		return r.StatusCode == http.StatusOK
	})
}

// hosts are nodes whose hosts do not answer.
type hosts struct {
	mu     sync.Mutex
	silent []string
	told   func()
}

func (h *hosts) Silent() []string { h.mu.Lock(); defer h.mu.Unlock(); return h.silent }
func (h *hosts) Notify(f func())  { h.mu.Lock(); defer h.mu.Unlock(); h.told = f }

func (h *hosts) fall(nodes ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.silent = nodes
	h.told()
}

func TestEndpointsOfASilentHostAreMarkedUntilItAnswers(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	client := fake.NewSimpleClientset(service(nil), slice(discoveryv1.AddressTypeIPv4, ep("10.244.1.5", "n1"), ep("10.244.2.6", "n2")))
	out, h := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}, &hosts{}
	done := make(chan error, 1)
	cfg := watched(ctx, client)
	cfg.Hosts = h
	go func() { done <- Watch(ctx, cfg, out) }()
	id := dataplane.ID{Namespace: "default", Name: "web", Port: "http", Protocol: dataplane.TCP, Family: dataplane.IPv4}
	chosen := func() string {
		list := ""
		for _, e := range out.svcs[id].Select().Cluster {
			list += e.Addr.Addr().String() + " "
		}
		return list
	}
	both := func() bool { return chosen() == "10.244.1.5 10.244.2.6 " }
	out.wait(t, "the service", func() bool { return out.ready && both() })
	h.fall("n2")
	out.wait(t, "the silent host's endpoint to leave", func() bool { return chosen() == "10.244.1.5 " })
	h.fall()
	out.wait(t, "the endpoint to come back", both)
	h.fall("n1", "n2")
	out.wait(t, "word that all hosts are silent", func() bool { return out.svcs[id].Endpoints[1].Silent })
	if !both() {
		t.Errorf("a Service has %q while nobody answers: want all its endpoints", chosen())
	}
	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}
