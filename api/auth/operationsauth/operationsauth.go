// Package operationsauth defines how a peer authenticates to the operations routes of a node's kubelet API.
//
// These routes must work without a quorum, so the node cannot ask the API server who may use them. It also cannot trust
// the API server's kubelet client certificate, which carries the requests of every user who may use nodes/proxy. A peer
// therefore signs a separate certificate with the cluster CA's key.
package operationsauth

import (
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"
)

const (
	// PathPrefix starts the path of every operations route.
	PathPrefix = "/operations/"
	// CommonName is the subject of a peer's operations certificate. It has no permissions in the Kubernetes API.
	CommonName = "system:tripod:operations"
)

// IsRoute reports whether a request path belongs to the operations routes.
func IsRoute(path string) bool { return strings.HasPrefix(path, PathPrefix) }

// IsPeer reports whether a TLS client presented an operations certificate.
//
// The certificate must be valid for both client and server authentication. No signer of CertificateSigningRequests
// issues that combination, so a user of the Kubernetes API cannot obtain one.
func IsPeer(chain []*x509.Certificate, roots *x509.CertPool) bool {
	return len(chain) > 0 && chain[0].Subject.CommonName == CommonName &&
		slices.Contains(chain[0].ExtKeyUsage, x509.ExtKeyUsageServerAuth) && VerifyChain(chain, roots, x509.ExtKeyUsageClientAuth) == nil
}

// VerifyChain verifies a certificate chain, but not its names. It accepts a certificate that is not valid yet, so that
// a host with a slow clock can still be diagnosed. It rejects an expired certificate.
func VerifyChain(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	if len(chain) == 0 || roots == nil {
		return errors.New("the certificate or the cluster CA is missing")
	}
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: time.Now()}
	if options.CurrentTime.Before(chain[0].NotBefore) {
		options.CurrentTime = chain[0].NotBefore
	}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(options)
	return err
}
