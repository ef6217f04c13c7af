package peer

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestCheckExpansion_RefusesAddressesInUse(t *testing.T) {
	current := networks.Default(networks.IPv4, networks.IPv6).Pods
	expanded := networks.Ranges{netip.MustParsePrefix("10.240.0.0/12"), current[1]}
	for addresses, want := range map[string]bool{
		"10.245.0.7": true, "10.250.1.1/24": true, "10.239.255.250-10.240.0.3": true,
		"10.244.1.1/24": false, "10.0.0.1/8": false, "192.0.2.1": false, "2001:db8::1/64": false, "host-1": false, "": false,
	} {
		if err := (usedRanges{{addresses, "a host"}}).checkExpansion(current, expanded); (err != nil) != want {
			t.Errorf("%q: got %v, want refused %v", addresses, err, want)
		}
	}
}

func TestCheckHostsCanExpand_NamesTheHost(t *testing.T) {
	current := networks.Default(networks.IPv4, networks.IPv6)
	for _, c := range []struct {
		want   string
		change func(*peerState, *securityapi.Certificates)
	}{
		{"<nil>", func(*peerState, *securityapi.Certificates) {}},
		{"network: peer a:", func(p *peerState, _ *securityapi.Certificates) { p.reachable = false }},
		{"network: node b:", func(_ *peerState, n *securityapi.Certificates) { n.Certificates = nil }},
		{"peer a does not serve", func(p *peerState, _ *securityapi.Certificates) { p.networks = networks.Default(networks.IPv4) }},
	} {
		p, n := peerState{name: "a", reachable: true, networks: current}, securityapi.Certificates{Name: "b", Certificates: []pki.Certificate{}}
		c.change(&p, &n)
		if got := fmt.Sprint(checkHostsCanExpand([]peerState{p}, []securityapi.Certificates{n}, current)); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
