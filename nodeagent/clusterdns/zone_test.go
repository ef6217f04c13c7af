package clusterdns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func ptr[T any](v T) *T { return &v }

func service(name string, spec corev1.ServiceSpec) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: spec}
}

// endpoints is a slice; each endpoint is ADDRESS, ADDRESS/HOSTNAME, and with ! before it not ready.
func endpoints(family discoveryv1.AddressType, eps ...string) *discoveryv1.EndpointSlice {
	s := &discoveryv1.EndpointSlice{AddressType: family, Ports: []discoveryv1.EndpointPort{
		{Name: ptr("http"), Port: ptr(int32(8080)), Protocol: ptr(corev1.ProtocolTCP)}, {Name: ptr(""), Port: ptr(int32(9090))}}}
	for _, e := range eps {
		e, unready := strings.CutPrefix(e, "!")
		addr, host, named := strings.Cut(e, "/")
		ep := discoveryv1.Endpoint{Addresses: []string{addr}, Conditions: discoveryv1.EndpointConditions{Ready: ptr(!unready)}}
		if named {
			ep.Hostname = &host
		}
		s.Endpoints = append(s.Endpoints, ep)
	}
	return s
}

const (
	v4 = discoveryv1.AddressTypeIPv4
	v6 = discoveryv1.AddressTypeIPv6
)

// example is the cluster that the tests ask about.
func example() *Zone {
	z := NewZone("Cluster.Local", netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("10.96.0.0/16"))
	ports := []corev1.ServicePort{{Name: "https", Port: 443, Protocol: corev1.ProtocolTCP}, {Name: "dns", Port: 53, Protocol: corev1.ProtocolUDP}}
	headless := corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, ClusterIPs: []string{corev1.ClusterIPNone}, Ports: ports}
	patient := headless
	patient.PublishNotReadyAddresses = true
	for _, s := range []*Service{
		translate(service("kubernetes", corev1.ServiceSpec{ClusterIPs: []string{"10.96.0.1"}, Ports: ports}), []*discoveryv1.EndpointSlice{endpoints(v4, "192.0.2.11")}),
		translate(service("dual", corev1.ServiceSpec{ClusterIPs: []string{"10.96.0.2", "fd00::2"}, Ports: []corev1.ServicePort{{Port: 80}}}), nil),
		// An endpoint that two slices have while it moves between them.
		translate(service("web", headless), []*discoveryv1.EndpointSlice{endpoints(v4, "10.244.1.2/web-0", "10.244.1.4", "!10.244.1.9/web-9"), endpoints(v4, "10.244.1.4"), endpoints(v6, "fd00:1::2/web-0", "fd00:1::")}),
		translate(service("down", headless), []*discoveryv1.EndpointSlice{endpoints(v4, "!10.244.3.1/down-0")}),
		translate(service("patient", patient), []*discoveryv1.EndpointSlice{endpoints(v4, "!10.244.4.1/patient-0")}),
		translate(service("named", corev1.ServiceSpec{ClusterIPs: []string{"10.96.0.3"}}), []*discoveryv1.EndpointSlice{endpoints(v4, "10.244.5.1/db", "10.244.5.2")}),
		translate(service("out", corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "WWW.example.com"}), nil),
	} {
		z.Set(s)
	}
	return z
}

// show is a reply in one line: the code, the records' data in order, + before additional ones.
func show(r Reply, ok bool) string {
	if !ok {
		return "not ours"
	}
	data := func(prefix string, list []dns.RR) (out []string) {
		for _, rr := range list {
			h := rr.Header()
			out = append(out, prefix+dns.TypeToString[h.Rrtype]+" "+strings.TrimPrefix(rr.String(), h.String()))
		}
		slices.Sort(out)
		return out
	}
	all := append(data("", r.Answer), data("+", r.Extra)...)
	switch {
	case !r.Exists:
		all = append(all, "NXDOMAIN")
	case len(all) == 0:
		return "no data"
	}
	return strings.Join(all, ", ")
}

func TestNamesAreAnsweredAsSpecified(t *testing.T) {
	z := example()
	for _, c := range []struct{ what, question, want string }{
		{"version", "dns-version.cluster.local TXT", `TXT "1.1.0"`},
		{"version, another type", "dns-version.cluster.local A", "no data"},

		{"cluster IP", "kubernetes.default.svc.cluster.local A", "A 10.96.0.1"},
		{"cluster IP of the other family", "kubernetes.default.svc.cluster.local AAAA", "no data"},
		{"cluster IP in any case", "KuberneteS.Default.SVC.cluster.LOCAL A", "A 10.96.0.1"},
		{"dual stack, 4", "dual.default.svc.cluster.local A", "A 10.96.0.2"},
		{"dual stack, 6", "dual.default.svc.cluster.local AAAA", "AAAA fd00::2"},
		{"named port", "_https._tcp.kubernetes.default.svc.cluster.local SRV", "SRV 0 10 443 kubernetes.default.svc.cluster.local., +A 10.96.0.1"},
		{"named port, another type", "_https._tcp.kubernetes.default.svc.cluster.local A", "no data"},
		{"named port of the other protocol", "_https._udp.kubernetes.default.svc.cluster.local SRV", "NXDOMAIN"},
		{"above a named port", "_udp.kubernetes.default.svc.cluster.local SRV", "no data"},
		{"unnamed port", "_._tcp.dual.default.svc.cluster.local SRV", "NXDOMAIN"},
		{"all ports", "dual.default.svc.cluster.local SRV", "SRV 0 10 80 dual.default.svc.cluster.local., +A 10.96.0.2, +AAAA fd00::2"},
		{"all ports of a headless Service", "patient.default.svc.cluster.local SRV", "SRV 0 10 8080 patient-0.patient.default.svc.cluster.local., " +
			"SRV 0 10 9090 patient-0.patient.default.svc.cluster.local., +A 10.244.4.1"},
		{"all ports while nobody is ready", "down.default.svc.cluster.local SRV", "NXDOMAIN"},
		{"reverse cluster IP", "1.0.96.10.in-addr.arpa PTR", "PTR kubernetes.default.svc.cluster.local."},
		{"reverse cluster IP, 6", "2.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa PTR", "PTR dual.default.svc.cluster.local."},

		{"headless, 4", "web.default.svc.cluster.local A", "A 10.244.1.2, A 10.244.1.4"},
		{"headless, 6", "web.default.svc.cluster.local AAAA", "AAAA fd00:1::, AAAA fd00:1::2"},
		{"hostname", "web-0.web.default.svc.cluster.local A", "A 10.244.1.2"},
		{"hostname, 6", "web-0.web.default.svc.cluster.local AAAA", "AAAA fd00:1::2"},
		{"system-assigned name", "10-244-1-4.web.default.svc.cluster.local A", "A 10.244.1.4"},
		{"system-assigned name, 6", "fd00-0001-0000-0000-0000-0000-0000-0000.web.default.svc.cluster.local AAAA", "AAAA fd00:1::"},
		{"an address that has a hostname", "10-244-1-2.web.default.svc.cluster.local A", "NXDOMAIN"},
		{"hostname that is not ready", "web-9.web.default.svc.cluster.local A", "NXDOMAIN"},
		{"named port of a headless Service", "_http._tcp.web.default.svc.cluster.local SRV", "SRV 0 10 8080 10-244-1-4.web.default.svc.cluster.local., " +
			"SRV 0 10 8080 fd00-0001-0000-0000-0000-0000-0000-0000.web.default.svc.cluster.local., SRV 0 10 8080 web-0.web.default.svc.cluster.local., " +
			"SRV 0 10 8080 web-0.web.default.svc.cluster.local., +A 10.244.1.2, +A 10.244.1.4, +AAAA fd00:1::, +AAAA fd00:1::2"},
		{"reverse of a hostname", "2.1.244.10.in-addr.arpa PTR", "PTR web-0.web.default.svc.cluster.local."},
		{"reverse of a system-assigned name", "4.1.244.10.in-addr.arpa PTR", "PTR 10-244-1-4.web.default.svc.cluster.local."},
		{"nobody is ready", "down.default.svc.cluster.local A", "NXDOMAIN"},
		{"not ready, but published", "patient-0.patient.default.svc.cluster.local A", "A 10.244.4.1"},
		{"hostname behind a cluster IP", "db.named.default.svc.cluster.local A", "A 10.244.5.1"},
		{"cluster IP before hostnames", "named.default.svc.cluster.local A", "A 10.96.0.3"},

		{"external name", "out.default.svc.cluster.local A", "CNAME www.example.com."},
		{"below an external name", "x.out.default.svc.cluster.local A", "NXDOMAIN"},

		{"pod", "10-244-1-2.any.pod.cluster.local A", "A 10.244.1.2"},
		{"pod, 6", "fd00--1-2.any.pod.cluster.local AAAA", "AAAA fd00::1:2"},
		{"pod of no address", "web.any.pod.cluster.local A", "NXDOMAIN"},

		{"no Service", "gone.default.svc.cluster.local A", "NXDOMAIN"},
		{"no namespace", "web.gone.svc.cluster.local A", "NXDOMAIN"},
		{"namespace", "default.svc.cluster.local A", "no data"},
		{"services", "svc.cluster.local A", "no data"},
		{"the search path at work", "example.com.default.svc.cluster.local A", "NXDOMAIN"},
		{"too deep", "a.b.web.default.svc.cluster.local A", "NXDOMAIN"},
		{"too deep below a port", "a._http._tcp.web.default.svc.cluster.local SRV", "NXDOMAIN"},
		{"the domain", "cluster.local SOA", "SOA ns.dns.cluster.local. hostmaster.cluster.local. 1 7200 1800 86400 1"},
		{"beside the domain", "mycluster.local A", "not ours"},
		{"outside", "example.com A", "not ours"},
		{"reverse of nobody here", "9.9.96.10.in-addr.arpa PTR", "NXDOMAIN"},
		{"reverse of nobody elsewhere", "9.2.0.192.in-addr.arpa PTR", "not ours"},
		{"reverse of a network", "96.10.in-addr.arpa SOA", "not ours"},
	} {
		name, kind, _ := strings.Cut(c.question, " ")
		r, ok := z.Answer(dns.Question{Name: name + ".", Qtype: dns.StringToType[kind], Qclass: dns.ClassINET})
		if got := show(r, ok); got != c.want {
			t.Errorf("%s: %s\n got %s\nwant %s", c.what, c.question, got, c.want)
		}
	}
}

func TestAZoneFollowsItsServices(t *testing.T) {
	z := example()
	ask := func(name string, kind uint16) string {
		return show(z.Answer(dns.Question{Name: name, Qtype: kind, Qclass: dns.ClassINET}))
	}
	z.Set(&Service{Namespace: "default", Name: "kubernetes", Addrs: []netip.Addr{netip.MustParseAddr("10.96.0.77")}})
	if got := ask("kubernetes.default.svc.cluster.local.", dns.TypeA); got != "A 10.96.0.77" {
		t.Errorf("changed address: %s", got)
	}
	if got := ask("1.0.96.10.in-addr.arpa.", dns.TypePTR); got != "NXDOMAIN" {
		t.Errorf("the old address is still %s", got)
	}
	list, _ := z.all()
	for _, s := range list {
		z.Remove(s.Namespace, s.Name)
	}
	if got := ask("default.svc.cluster.local.", dns.TypeA); got != "NXDOMAIN" {
		t.Errorf("a namespace without Services: %s", got)
	}
	if len(z.services) != 0 || len(z.owners) != 0 {
		t.Errorf("left in memory: %v %v", z.services, z.owners)
	}
}

// BenchmarkAnswer is the answers alone, without a socket, of a cluster with 10000
// Services of which each tenth is headless with 100 pods.
func BenchmarkAnswer(b *testing.B) {
	z := large()
	for name, q := range map[string]dns.Question{
		"cluster-ip": {Name: "s5001.n1.svc.cluster.local.", Qtype: dns.TypeA, Qclass: dns.ClassINET},
		"headless":   {Name: "s5000.n0.svc.cluster.local.", Qtype: dns.TypeA, Qclass: dns.ClassINET},
		"hostname":   {Name: "p50.s5000.n0.svc.cluster.local.", Qtype: dns.TypeA, Qclass: dns.ClassINET},
		"nxdomain":   {Name: "example.com.n0.svc.cluster.local.", Qtype: dns.TypeA, Qclass: dns.ClassINET},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, ok := z.Answer(q); !ok {
					b.Fatal("not ours")
				}
			}
		})
	}
}

func large() *Zone {
	z := NewZone("cluster.local")
	for i := range 10000 {
		s := &Service{Namespace: fmt.Sprintf("n%d", i%100), Name: fmt.Sprintf("s%d", i)}
		if i%10 > 0 {
			s.Addrs = []netip.Addr{netip.AddrFrom4([4]byte{10, 96, byte(i >> 8), byte(i)})}
		} else {
			for k := range 100 {
				s.Endpoints = append(s.Endpoints, Endpoint{Addr: netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), byte(k)}), Host: fmt.Sprintf("p%d", k)})
			}
		}
		z.Set(s)
	}
	return z
}
