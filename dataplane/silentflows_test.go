package dataplane

import (
	"net/netip"
	"testing"
)

func TestStaleFlows_IncludeTCPOnlyForUnreachableHost(t *testing.T) {
	service := func(second Endpoint) *Service {
		second.Addr = netip.MustParseAddrPort("10.244.2.2:80")
		return &Service{ID: ID{Protocol: TCP}, Endpoints: []Endpoint{{Addr: netip.MustParseAddrPort("10.244.1.2:80"), Ready: true}, second}}
	}
	ready, unready, silent := service(Endpoint{Ready: true}), service(Endpoint{}), service(Endpoint{Ready: true, Silent: true})
	for name, c := range map[string]struct {
		was, is *Service
		want    int
	}{
		"falls silent": {ready, silent, 1}, "stays silent": {silent, silent, 0}, "answers again": {silent, ready, 0}, "ordinary change": {ready, unready, 0},
	} {
		if got := len(staleFlows(c.was, c.is)); got != c.want {
			t.Errorf("%s: got %d services to clean, want %d", name, got, c.want)
		}
	}
}
