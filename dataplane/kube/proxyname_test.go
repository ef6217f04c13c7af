package kube

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/dataplane"
)

func TestTranslate_IncludesServicesWithNodedProxyName(t *testing.T) {
	for proxy, want := range map[string]int{"noded": 1, "other": 0} {
		svc := service(func(s *corev1.Service) { s.Labels = map[string]string{proxyNameLabel: proxy} })
		if got := len(translate(svc, nil, place{node: "n1"})); got != want {
			t.Errorf("proxy name %s: got %d ports, want %d", proxy, got, want)
		}
	}
}

func TestWatch_LeavesHealthCheckPortsToAnotherProxy(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cfg := watched(ctx, fake.NewClientset(service(func(s *corev1.Service) {
		s.Spec.Type, s.Spec.ExternalTrafficPolicy = corev1.ServiceTypeLoadBalancer, corev1.ServiceExternalTrafficPolicyLocal
		s.Spec.HealthCheckNodePort = int32(l.Addr().(*net.TCPAddr).Port)
	})))
	var other fakeProxySettings
	changed := make(chan struct{})
	cfg.Proxy, cfg.ProxyChanged = &other, changed
	out := &sink{svcs: map[dataplane.ID]*dataplane.Service{}}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = Watch(ctx, cfg, out) })
	for _, wantOpen := range []bool{true, false, true} {
		other.Store(!wantOpen)
		changed <- struct{}{}
		out.wait(t, "the port to follow the mode", func() bool {
			c, err := net.Dial("tcp", l.Addr().String())
			if err == nil {
				_ = c.Close()
			}
			return (err == nil) == wantOpen
		})
	}
}

// fakeProxySettings is a ProxySettings whose value says whether another program implements Services.
type fakeProxySettings struct{ atomic.Bool }

func (p *fakeProxySettings) OtherProxy() bool { return p.Load() }

func (*fakeProxySettings) NodePortAddresses() []netip.Prefix { return nil }
