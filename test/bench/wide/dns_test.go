//go:build system

package wide

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	dnsNamespace   = "dns"
	dnsSuffix      = "." + dnsNamespace + ".svc.cluster.local."
	outsideAddress = "198.51.100.7"
	// queriesPerOperation makes an operation long enough for a figure in milliseconds.
	queriesPerOperation = 100
	headlessEndpoints   = 20
)

// A lookup is a query with the response that it must get.
type lookup struct {
	name       string
	recordType uint16
	want       []string // the sorted results of recordData; empty means NXDOMAIN
}

// dnsService is a Service with the addresses that its name resolves to.
type dnsService struct {
	name      string // fully qualified
	addresses []string
}

func addressLookup(svc dnsService) lookup { return lookup{svc.name, dns.TypeA, svc.addresses} }

var dnsRows = []struct {
	name     string
	network  string
	headless bool
	lookup   func(dnsService) lookup
}{
	{name: "address of a Service", network: "udp", lookup: addressLookup},
	{name: "address of a Service over TCP", network: "tcp", lookup: addressLookup},
	{name: "addresses of a headless Service", network: "udp", headless: true, lookup: addressLookup},
	{name: "SRV record", network: "udp", lookup: func(svc dnsService) lookup {
		return lookup{"_http._tcp." + svc.name, dns.TypeSRV, []string{svc.name + ":80"}}
	}},
	{name: "missing name from the search path", network: "udp", lookup: func(svc dnsService) lookup {
		return lookup{name: svc.name + "svc.cluster.local.", recordType: dns.TypeA}
	}},
	{name: "cached outside name", network: "udp", lookup: func(svc dnsService) lookup {
		return lookup{dns.SplitDomainName(svc.name)[0] + ".example.test.", dns.TypeA, []string{outsideAddress}}
	}},
}

func dnsCase() benchCase {
	c := benchCase{subject: fmt.Sprintf("%d DNS queries", queriesPerOperation)}
	for _, row := range dnsRows {
		c.rows = append(c.rows, row.name)
	}
	c.setUp = func(t *testing.T, s *side) (steps []step) {
		createNamespace(t, s.client, dnsNamespace)
		services := map[bool][]dnsService{false: s.createServices(t, sized(200), false), true: s.createServices(t, sized(20), true)}
		server, address := s.startDNS(t), net.JoinHostPort(s.Address(), "53")
		for _, row := range dnsRows {
			var lookups []lookup
			for _, svc := range services[row.headless] {
				lookups = append(lookups, row.lookup(svc))
			}
			for part := range slices.Chunk(lookups, queriesPerOperation) { // CoreDNS closes a TCP connection after 128 queries.
				server.Await(t, "the DNS records", func(context.Context) error { return resolve(row.network, address, part, 0, len(part)) })
			}
			steps = append(steps, step{server: server, run: func(_ int, n int64) error {
				return resolve(row.network, address, lookups, int(n)*queriesPerOperation, queriesPerOperation)
			}})
		}
		return steps
	}
	return c
}

func (s *side) createServices(t *testing.T, count int, headless bool) []dnsService {
	all := make([]dnsService, count)
	plane.Each(t, count, func(ctx context.Context, i int) error {
		id := fmt.Sprintf("%t-%d", headless, i)
		svc := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: newGenerator(s.seed, id).word() + "-" + id},
			Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}},
		}
		if headless {
			svc.Spec.ClusterIP = corev1.ClusterIPNone
		}
		svc, err := s.client.CoreV1().Services(dnsNamespace).Create(ctx, svc, metav1.CreateOptions{})
		if err != nil {
			return err
		}
		all[i] = dnsService{name: svc.Name + dnsSuffix, addresses: svc.Spec.ClusterIPs}
		if headless {
			all[i].addresses, err = s.createEndpoints(ctx, svc.Name, i)
		}
		return err
	})
	return all
}

// createEndpoints gives a Service endpoints in the numbered subnet, and returns their sorted addresses.
func (s *side) createEndpoints(ctx context.Context, serviceName string, subnet int) (addresses []string, err error) {
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: serviceName, Labels: map[string]string{discoveryv1.LabelServiceName: serviceName}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(80))}},
	}
	for i := range headlessEndpoints {
		addresses = append(addresses, fmt.Sprintf("10.200.%d.%d", subnet, i+1))
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{addresses[i]}, Conditions: discoveryv1.EndpointConditions{Ready: new(true)},
		})
	}
	slices.Sort(addresses)
	_, err = s.client.DiscoveryV1().EndpointSlices(dnsNamespace).Create(ctx, slice, metav1.CreateOptions{})
	return addresses, err
}

// resolve sends count queries on one connection, and checks each response. It cycles through lookups, starting at first.
func resolve(network, server string, lookups []lookup, first, count int) error {
	client := dns.Client{Net: network, Timeout: 20 * time.Second}
	conn, err := client.Dial(server)
	if err != nil {
		return err
	}
	defer conn.Close()
	for i := range count {
		l := lookups[(first+i)%len(lookups)]
		response, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(l.name, l.recordType), conn)
		if err != nil {
			return fmt.Errorf("look up %s at %s: %w", l.name, server, err)
		}
		wantCode := dns.RcodeSuccess
		if len(l.want) == 0 {
			wantCode = dns.RcodeNameError
		}
		if response.Rcode != wantCode || !slices.Equal(recordData(response.Answer), l.want) {
			return fmt.Errorf("%s: got\n%v\nwant %s with %q", server, response, dns.RcodeToString[wantCode], l.want)
		}
	}
	return nil
}

// recordData returns the address of each A record and the target and port of each SRV record, sorted.
func recordData(records []dns.RR) (data []string) {
	for _, record := range records {
		switch record := record.(type) {
		case *dns.A:
			data = append(data, record.A.String())
		case *dns.SRV:
			data = append(data, fmt.Sprintf("%s:%d", record.Target, record.Port))
		default:
			data = append(data, record.String())
		}
	}
	slices.Sort(data)
	return data
}
