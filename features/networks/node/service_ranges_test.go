package node

import (
	"net"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/tripod-cluster/tripod/api/networks"
)

func TestRoutableServiceCIDRs_RejectsOverlaps(t *testing.T) {
	n := networks.Default(networks.IPv4, networks.IPv6)
	here := []net.Addr{
		&net.IPNet{IP: net.IP{192, 0, 2, 1}, Mask: net.CIDRMask(24, 32)},
		&net.IPNet{IP: net.IP{10, 97, 0, 5}, Mask: net.CIDRMask(32, 32)}, // a Service IP in ipvs mode
	}
	node := &v1.Node{Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Address: "203.0.113.4"}, {Address: "2001:db8::4"}}}}
	find := func() []usedPrefix {
		return usedPrefixes(n.Pods, here, []string{"198.51.100.7:6443"}, []*v1.Node{node})
	}
	for cidr, want := range map[string]string{
		"10.97.0.0/16": "", "10.96.0.0/12": "", "fd00:10:97::/112": "",
		"192.0.2.128/25": "this host", "198.51.100.0/24": "a peer", "203.0.113.0/28": "node", "2001:db8::/112": "node", "10.244.3.0/25": "pods",
	} {
		ranges, refused := routableServiceCIDRs([]*networkingv1.ServiceCIDR{{Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{cidr}}}}, n.Services, find)
		if (len(ranges) == 1) != (want == "") || !strings.Contains(strings.Join(refused, ""), want) {
			t.Errorf("%s: got routed %v and refused %q, want an overlap with %q", cidr, ranges, refused, want)
		}
	}
}
