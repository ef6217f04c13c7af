package csr

import (
	"crypto/x509"
	"fmt"
	"slices"
)

// reservedAPINames returns the extra names and addresses of the API that no node may serve. It omits the peers' own names
// and addresses, which the nodes on their hosts need. The result must not depend on the requester, because a
// cluster-admin can impersonate any node, including the source address that is recorded for it.
func (cp ControlPlane) reservedAPINames() ([]string, error) {
	if cp.APINames == nil {
		return nil, nil
	}
	names, err := cp.APINames()
	if err != nil {
		return nil, fmt.Errorf("read the extra names of the API: %w", err)
	}
	peers := cp.peers()
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(peers, func(p Peer) bool { return name == canonicalName(p.Name) || name == p.Address.String() })
	}), nil
}

// rejectAPINames returns an error if a node requests one of reservedAPINames.
func (cp ControlPlane) rejectAPINames(req *x509.CertificateRequest) error {
	reserved, err := cp.reservedAPINames()
	if err != nil {
		return err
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
