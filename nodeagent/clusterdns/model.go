package clusterdns

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// Service is what answers need of a Service. It is not changed once a Zone has it.
type Service struct {
	Namespace string
	Name      string
	Target    string       `json:",omitempty"` // of an ExternalName, with the last dot
	Addrs     []netip.Addr `json:",omitempty"` // cluster addresses; neither these nor a target: headless
	Ports     []Port       `json:",omitempty"` // ports of a Service with cluster addresses
	Endpoints []Endpoint   `json:",omitempty"` // those that have a name, ordered by address
}

// Port is a port of a Service or an endpoint. Its name may be empty.
type Port struct {
	Name   string
	Proto  string // in lower case
	Number uint16
}

// Endpoint is an endpoint with a name of its own.
type Endpoint struct {
	Addr  netip.Addr
	Host  string `json:",omitempty"` // its hostname; "": the address is its name, see label
	Ports []Port `json:",omitempty"` // shared with the other endpoints of its slice
}

func (e Endpoint) compare(o Endpoint) int {
	return cmp.Or(e.Addr.Compare(o.Addr), strings.Compare(e.Host, o.Host))
}

// label is the endpoint's name below its Service.
func (e Endpoint) label() string {
	if e.Host != "" {
		return e.Host
	}
	return dashes.Replace(e.Addr.StringExpanded()) // the short form of IPv6 could begin or end with a dash
}

var dashes = strings.NewReplacer(".", "-", ":", "-")

// undash reads an address in which dashes stand for dots or colons.
func undash(label string) (netip.Addr, bool) {
	for _, sep := range []string{".", ":"} {
		if a, err := netip.ParseAddr(strings.ReplaceAll(label, "-", sep)); err == nil {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// translate takes what has names from a Service and its slices.
func translate(svc *corev1.Service, eps []*discoveryv1.EndpointSlice) *Service {
	s := &Service{Namespace: svc.Namespace, Name: svc.Name}
	if svc.Spec.Type == corev1.ServiceTypeExternalName {
		s.Target = dns.Fqdn(strings.ToLower(svc.Spec.ExternalName))
		return s
	}
	for _, ip := range svc.Spec.ClusterIPs {
		if a, err := netip.ParseAddr(ip); err == nil { // headless: the word None
			s.Addrs = append(s.Addrs, a)
		}
	}
	if len(s.Addrs) > 0 {
		for _, p := range svc.Spec.Ports {
			s.Ports = appendPort(s.Ports, p.Name, p.Protocol, p.Port)
		}
	}
	for _, slice := range eps {
		if slice.DeletionTimestamp != nil {
			continue
		}
		var ports []Port
		for _, p := range slice.Ports {
			if p.Port != nil {
				ports = appendPort(ports, deref(p.Name), deref(p.Protocol), *p.Port)
			}
		}
		for i := range slice.Endpoints {
			e := &slice.Endpoints[i]
			ready := e.Conditions.Ready == nil || *e.Conditions.Ready || svc.Spec.PublishNotReadyAddresses
			host := deref(e.Hostname)
			if !ready || len(e.Addresses) == 0 || host == "" && len(s.Addrs) > 0 {
				continue
			}
			if a, err := netip.ParseAddr(e.Addresses[0]); err == nil { // the others are not used, as the API says
				s.Endpoints = append(s.Endpoints, Endpoint{Addr: a.Unmap(), Host: host, Ports: ports})
			}
		}
	}
	slices.SortFunc(s.Endpoints, Endpoint.compare)
	return s
}

func appendPort(list []Port, name string, proto corev1.Protocol, number int32) []Port {
	return append(list, Port{Name: name, Proto: strings.ToLower(string(cmp.Or(proto, corev1.ProtocolTCP))), Number: uint16(number)})
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
