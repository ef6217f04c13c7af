package networks

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
)

// cidrsOrError parses the two flag values, applies f, and returns the resulting CIDRs or the error as text.
func cidrsOrError(pods, services string, f func(Networks) (Networks, error)) string {
	n, err := Parse(pods, services)
	if err == nil {
		n, err = f(n)
	}
	if err != nil {
		return "refused: " + err.Error()
	}
	return n.String()
}

func checkCIDRsOrError(t *testing.T, of any, got, want string) {
	t.Helper()
	if why, refused := strings.CutPrefix(want, "refused: "); got != want && (!refused || !strings.HasPrefix(got, "refused: ") || !strings.Contains(got, why)) {
		t.Errorf("%v: got %q, want %q", of, got, want)
	}
}

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		first                Family
		both                 bool
		pods, services, want string
	}{
		{IPv4, false, "", "", "pods 10.244.0.0/16, services 10.96.0.0/16"},
		{IPv6, false, "", "", "pods fd00:10:244::/48, services fd00:10:96::/112"},
		{IPv6, true, "", "", "pods fd00:10:244::/48,10.244.0.0/16, services fd00:10:96::/112,10.96.0.0/16"},
		{IPv4, false, " 10.1.2.3/16 , FD00:1::/56", "", "pods 10.1.0.0/16,fd00:1::/56, services 10.96.0.0/16,fd00:10:96::/112"},
		{IPv4, true, "fd00:1::/56", "", "pods 10.244.0.0/16,fd00:1::/56, services 10.96.0.0/16,fd00:10:96::/112"},
		{IPv4, false, "fd00:1::/56", "", "refused: --advertise"},
		{IPv4, false, "", "fd00:1::/112,10.1.0.0/16", "refused: IPv4 first"},
		{IPv4, false, "10.1.0.0/16,10.2.0.0/16", "", "refused: two ranges of IPv4"},
		{IPv4, false, "10.1.0.0/16,", "", "refused: not an address range"},
		{IPv4, false, "::ffff:10.1.0.0/112", "", "refused: not an address range"},
		{IPv4, false, "10.244.0.0/25", "", "refused: too small"},
		{IPv4, false, "10.96.128.0/17", "", "refused: overlap"},
		{IPv4, false, "", "10.96.0.0/30", "refused: 8 addresses"},
		{IPv6, false, "fd00::/40", "", "refused: too large"},
		{IPv6, false, "", "fd00::/48", "refused: a /64 at most"},
		{IPv6, false, "fe80::/56", "", "refused: not a routable unicast range"},
	} {
		checkCIDRsOrError(t, c, cidrsOrError(c.pods, c.services, func(n Networks) (Networks, error) { return Choose(c.first, c.both, n) }), c.want)
	}
}

func TestAddFamily(t *testing.T) {
	one, both := Default(IPv4), Default(IPv4, IPv6)
	for _, c := range []struct {
		from                 Networks
		pods, services, want string
	}{
		{one, "", "", both.String()},
		{one, "fd01::/56", "fd02::/108", "pods 10.244.0.0/16,fd01::/56, services 10.96.0.0/16,fd02::/108"},
		{both, "", "", both.String()},
		{both, "fd00:10:244::/48", "", both.String()},
		{both, "fd01::/56", "", "refused: cannot change"},
		{one, "10.1.0.0/16,fd01::/56", "", "refused: only CIDRs of IPv6"},
		{one, "fd01::/80", "", "refused: too small"},
	} {
		checkCIDRsOrError(t, c, cidrsOrError(c.pods, c.services, func(n Networks) (Networks, error) { return c.from.AddFamily(IPv6, n) }), c.want)
	}
}

func TestNetworks_JSONAndDNSAddress(t *testing.T) {
	b, err := json.Marshal(Default(IPv4, IPv6))
	if want := `{"pods":["10.244.0.0/16","fd00:10:244::/48"],"services":["10.96.0.0/16","fd00:10:96::/112"]}`; err != nil || string(b) != want {
		t.Errorf("got %s, %v; want %s", b, err, want)
	}
	for services, want := range map[string]string{"172.20.255.8/16": "172.20.0.10", "fd00:10:96::/112": "fd00:10:96::a", "10.96.0.0/29": "invalid IP"} {
		if got := DNS(netip.MustParsePrefix(services)); got.String() != want {
			t.Errorf("DNS(%s) = %s, want %s", services, got, want)
		}
	}
}
