package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/tripod-cluster/tripod/dataplane"
)

func newEndpointSlice(kind discoveryv1.AddressType, addr, node string) *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{AddressType: kind, Ports: []discoveryv1.EndpointPort{{Port: new(int32(80))}},
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{addr}, NodeName: &node}}}
}

// The API refuses loopback and link-local endpoints only in slices of IP addresses.
func TestEndpoints_NameThatLooksLikeAnAddressIsIgnored(t *testing.T) {
	all := []*discoveryv1.EndpointSlice{newEndpointSlice(discoveryv1.AddressTypeFQDN, "127.0.0.1", "here")}
	if got := endpoints(&corev1.ServicePort{}, dataplane.IPv4, all, place{node: "here"}); len(got) != 0 {
		t.Errorf("got %v, want no endpoints", got)
	}
}

func TestEndpoints_LocalDuplicateWinsInAnyOrder(t *testing.T) {
	local, remote := newEndpointSlice(discoveryv1.AddressTypeIPv4, "10.244.1.5", "here"), newEndpointSlice(discoveryv1.AddressTypeIPv4, "10.244.1.5", "there")
	for _, all := range [][]*discoveryv1.EndpointSlice{{local, remote}, {remote, local}} {
		if got := endpoints(&corev1.ServicePort{}, dataplane.IPv4, all, place{node: "here"}); len(got) != 1 || !got[0].Local {
			t.Errorf("got %v, want one local endpoint", got)
		}
	}
}
