package csr

import (
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// ControlPlane describes the names and addresses of the API. The cluster CA signs the API's certificates too, so a node's
// certificate for one of them would be accepted as the API's.
type ControlPlane struct {
	// ServiceCIDRs are the Service ranges of the cluster's configuration. ServiceCIDR objects are read from the API.
	ServiceCIDRs []netip.Prefix
	// VIP is the API's virtual IP; the zero value means none.
	VIP netip.Addr
	// Peers returns the current peers. It may be nil.
	Peers func() []Peer
	// SourceKey is the key in a request's spec.extra under which the API server records the client's address.
	SourceKey string
	// APINames returns the extra DNS names and IP addresses of the API certificate, in canonical form. It may be nil.
	APINames func() ([]string, error)
	// ProtectAPINames makes the signer refuse a certificate for a name of the API even if an administrator approved it.
	ProtectAPINames bool
	// Ledger may be nil, in which case no certificate is recorded.
	Ledger Ledger
}

// Peer is one host of the control plane.
type Peer struct {
	Name    string
	Address netip.Addr
}

func (cp ControlPlane) peers() []Peer {
	if cp.Peers == nil {
		return nil
	}
	return cp.Peers()
}

// requestSourceAddr returns the address from which a request was created. recorded is false for a stored request
// that lacks the address.
func (cp ControlPlane) requestSourceAddr(csr *certv1.CertificateSigningRequest) (addr netip.Addr, recorded bool) {
	values := csr.Spec.Extra[cp.SourceKey]
	if len(values) == 0 {
		return netip.Addr{}, false
	}
	addr, _ = netip.ParseAddr(values[0]) // an invalid address equals no host's
	return addr, true
}

// checkNodeName refuses the name of a peer to a node that joins from another host. Because of this check, rejectSANsOfOtherHosts
// can take a node with a peer's name for that peer's host.
func (cp ControlPlane) checkNodeName(csr *certv1.CertificateSigningRequest, name string) error {
	source, recorded := cp.requestSourceAddr(csr)
	for _, p := range cp.peers() {
		if recorded && strings.EqualFold(p.Name, name) && source != p.Address && (source != cp.VIP || !source.IsValid()) { // the leader may connect from the virtual IP
			return fmt.Errorf("%s is the name of the peer at %s, but the request came from %s; on that peer's host, join through its own address (noded join TOKEN@%s); on any other host, choose another name with --node-name",
				name, p.Address, source, p.Address)
		}
	}
	return nil
}

// rejectReservedSANs returns an error if the request names something that no node may serve. services are the Service ranges.
func (cp ControlPlane) rejectReservedSANs(req *x509.CertificateRequest, services []netip.Prefix) error {
	for _, name := range req.DNSNames {
		n := canonicalName(name)
		switch {
		case strings.Contains(n, "*"):
			return fmt.Errorf("%q is a wildcard", name)
		case n == "localhost", strings.HasSuffix(n, ".localhost"):
			return fmt.Errorf("%q is a name of every host", name)
		case n == "kubernetes", n == "kubernetes.default", strings.HasPrefix(n, "kubernetes.default."):
			return fmt.Errorf("%q is a name of the API server", name)
		case strings.HasSuffix(n, ".svc"), strings.HasSuffix(n, ".svc.cluster.local"):
			return fmt.Errorf("%q is the name of a Service", name)
		}
	}
	for _, addr := range requestedAddresses(req) {
		switch {
		case addr.IsLoopback(), addr.IsUnspecified(), addr.IsMulticast():
			return fmt.Errorf("%s is not the address of one host", addr)
		case addr == cp.VIP:
			return fmt.Errorf("%s is the virtual IP of the API", addr)
		case slices.ContainsFunc(services, func(p netip.Prefix) bool { return p.Contains(addr) }):
			return fmt.Errorf("%s is in the Service range", addr)
		}
	}
	return nil
}

// rejectSANsOfOtherHosts returns an error if the request of the node called name has a name or address of another host. Such a
// conflict can end: addresses move between hosts, and Nodes are deleted.
func (cp ControlPlane) rejectSANsOfOtherHosts(csr *certv1.CertificateSigningRequest, req *x509.CertificateRequest, name string, nodes []*corev1.Node) error {
	if err := cp.rejectAPINames(req); err != nil {
		return err
	}
	source, _ := cp.requestSourceAddr(csr)
	addresses := requestedAddresses(req)
	hasName := func(other string) bool {
		return slices.ContainsFunc(req.DNSNames, func(n string) bool { return canonicalName(n) == canonicalName(other) })
	}
	for _, p := range cp.peers() {
		// A peer is usually a node too, though not always under the same name.
		sameHost := strings.EqualFold(p.Name, name) || source == p.Address
		if !sameHost && (hasName(p.Name) || slices.Contains(addresses, p.Address)) {
			return fmt.Errorf("the request has the name or address of peer %s (%s), but did not come from there", p.Name, p.Address)
		}
	}
	for _, other := range nodes {
		if other.Name == name {
			continue
		}
		if hasName(other.Name) {
			return fmt.Errorf("%s is the name of another node", other.Name)
		}
		var conflict string
		atSource := false
		for _, a := range other.Status.Addresses {
			addr, err := netip.ParseAddr(a.Address)
			addr = addr.Unmap()
			atSource = atSource || err == nil && addr == source
			// A node's own name is authenticated, so another node cannot dispute it by reporting it.
			if err == nil && slices.Contains(addresses, addr) || err != nil && canonicalName(a.Address) != canonicalName(name) && hasName(a.Address) {
				conflict = a.Address
			}
		}
		// If the other node is down and the request came from its address, this node has taken over that address.
		if conflict != "" && (kubenode.IsReady(other) || !atSource) {
			return fmt.Errorf("node %s reports %s too; if that node is gone, delete it (kubectl delete node %s)", other.Name, conflict, other.Name)
		}
	}
	return nil
}

func canonicalName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func requestedAddresses(req *x509.CertificateRequest) []netip.Addr {
	var out []netip.Addr
	for _, ip := range req.IPAddresses {
		if addr, ok := netip.AddrFromSlice(ip); ok {
			out = append(out, addr.Unmap())
		}
	}
	return out
}
