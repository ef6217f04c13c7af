package csr

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	certv1 "k8s.io/api/certificates/v1"
)

// isFromPeerHost reports whether the requesting node has a peer's name or sent the request from a peer's address.
func (cp ControlPlane) isFromPeerHost(csr *certv1.CertificateSigningRequest, node string) bool {
	source, _ := cp.requestSourceAddr(csr)
	return slices.ContainsFunc(cp.peers(), func(p Peer) bool { return strings.EqualFold(p.Name, node) || source == p.Address })
}

// rejectAPINames returns an error if a node requests one of the API's extra names or addresses. A node on a peer's host
// is exempt: the extra names often include that host's own, and the host has the API's key anyway.
func (cp ControlPlane) rejectAPINames(csr *certv1.CertificateSigningRequest, req *x509.CertificateRequest, node string) error {
	if cp.APINames == nil || cp.isFromPeerHost(csr, node) {
		return nil
	}
	reserved, err := cp.APINames()
	if err != nil {
		return fmt.Errorf("read the extra names of the API: %w", err)
	}
	requested := slices.Clone(req.DNSNames)
	for _, addr := range requestedAddresses(req) {
		requested = append(requested, addr.String())
	}
	for _, name := range requested {
		if slices.Contains(reserved, canonicalName(name)) {
			return fmt.Errorf("%s is in the API certificate; if it belongs to this node, run `controld certificates names remove %s`", name, name)
		}
	}
	return nil
}
