//go:build system

package wide

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// serveDNSCommand is the first argument with which the test program runs serveDNS instead of the tests.
const serveDNSCommand = "serve-dns"

// corefile has the plugins that answer queries in kubeadm's configuration. Its operands are the arguments of serveDNS.
const corefile = `.:53 {
	bind %[1]s
	errors
	kubernetes cluster.local in-addr.arpa ip6.arpa {
		kubeconfig %[2]q
		pods insecure
		fallthrough in-addr.arpa ip6.arpa
		ttl 30
	}
	prometheus %[1]s:9153
	forward . %[3]s
	cache 30
	loadbalance
}
`

// startDNS starts the side's cluster DNS on port 53 of its host.
func (s *side) startDNS(t *testing.T) *plane.Process {
	upstream := startUpstreamDNS(t)
	if s.isBaseline {
		config := filepath.Join(t.TempDir(), "Corefile")
		must(t, os.WriteFile(config, fmt.Appendf(nil, corefile, s.Address(), s.Kubeconfig(), upstream), 0o600))
		return s.StartServer(t, plane.CoreDNS.Path(t), "-conf", config)
	}
	self, err := os.Executable()
	must(t, err)
	return s.StartServer(t, self, serveDNSCommand, s.Address(), s.Kubeconfig(), upstream)
}

// serveDNS runs noded's DNS server with the Services that dnsNamespace has now. It has a process of its own, so that its
// CPU time can be measured, and because the rest of noded needs a host.
func serveDNS(ctx context.Context, address, kubeconfig, upstream string) error {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return err
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	services, err := client.CoreV1().Services(dnsNamespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	endpoints, err := client.DiscoveryV1().EndpointSlices(dnsNamespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	server, err := clusterdns.New(clusterdns.Config{
		Addr: netip.MustParseAddr(address), Domain: "cluster.local", ResolvConf: os.DevNull, Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		return err
	}
	server.Configure(sitedns.Settings{Upstreams: []string{upstream}})
	slicesOf := map[string][]*discoveryv1.EndpointSlice{}
	for _, slice := range endpoints.Items {
		name := slice.Labels[discoveryv1.LabelServiceName]
		slicesOf[name] = append(slicesOf[name], &slice)
	}
	for _, svc := range services.Items {
		server.Update(svc.Namespace, svc.Name, &svc, slicesOf[svc.Name])
	}
	server.Ready()
	return server.Run(ctx)
}

// startUpstreamDNS runs a server that resolves every name to outsideAddress, and returns the server's address.
func startUpstreamDNS(t *testing.T) string {
	answer := func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		header := dns.RR_Header{Name: query.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 300}
		reply.Answer = []dns.RR{&dns.A{Hdr: header, A: netip.MustParseAddr(outsideAddress).AsSlice()}}
		_ = w.WriteMsg(reply) // The client reports a missing answer.
	}
	started, failed := make(chan struct{}), make(chan error, 1)
	server := &dns.Server{Addr: "127.0.0.1:0", Net: "udp", Handler: dns.HandlerFunc(answer), NotifyStartedFunc: func() { close(started) }}
	go func() { failed <- server.ListenAndServe() }()
	select {
	case <-started:
	case err := <-failed:
		t.Fatal(err)
	}
	t.Cleanup(func() { must(t, server.Shutdown()) })
	return server.PacketConn.LocalAddr().String()
}
