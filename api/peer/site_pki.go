package peer

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// SiteCertificate describes one certificate of the chain from the cluster CA to the site's root.
type SiteCertificate struct {
	Subject string    `json:"subject"`
	Issuer  string    `json:"issuer"`
	Starts  time.Time `json:"starts"`
	Ends    time.Time `json:"ends"`
}

// CSROptions selects the certificate signing request (CSR) for the cluster CA.
type CSROptions struct {
	// Subject has OpenSSL's form, such as "/O=Example/CN=Cluster CA". It may be empty.
	Subject string `json:"subject,omitempty"`
	// Renew selects the current key and subject instead of those of the next CA generation.
	Renew bool `json:"renew,omitempty"`
	// KeyType is a key type of pki.CAKeyForRequest. It may be empty.
	KeyType string `json:"keyType,omitempty"`
}

// PEMData is a request or response that carries a CSR or certificates.
type PEMData struct {
	PEM string `json:"pem"`
	// TokenAlgorithm is as in RotationQuery. Only an import of certificates uses it.
	TokenAlgorithm string `json:"tokenAlgorithm,omitempty"`
}

// APINamesChange lists extra DNS names and IP addresses to add to the API certificate or to remove from it.
type APINamesChange struct {
	Add    []string `json:"add,omitempty"`
	Remove []string `json:"remove,omitempty"`
}

// CreateCSR returns a PEM CSR for the cluster CA.
func (a *Admin) CreateCSR(ctx context.Context, o CSROptions) ([]byte, error) {
	csr, err := hostapi.Call(ctx, a, CreateCSRRoute, o)
	return []byte(csr.PEM), err
}

// CancelCSR discards the key of a pending CSR, if there is one.
func (a *Admin) CancelCSR(ctx context.Context) error {
	return hostapi.Do(ctx, a, CancelCSRRoute, hostapi.None{})
}

// ImportSiteCertificates installs the certificate that the site CA issued for a CSR, and its chain.
func (a *Admin) ImportSiteCertificates(ctx context.Context, certsPEM []byte) error {
	return hostapi.Do(ctx, a, ImportCertificatesRoute, PEMData{PEM: string(certsPEM)})
}

// RotateToSelfSigned is like RotateAuthorities, but also succeeds under a site CA, whose PKI the cluster then leaves.
func (a *Admin) RotateToSelfSigned(ctx context.Context) error {
	return hostapi.Do(ctx, a, RotateCAsRoute, RotationQuery{SelfSigned: true})
}

// ChangeAPINames changes the extra names of the API certificate on all peers.
func (a *Admin) ChangeAPINames(ctx context.Context, change APINamesChange) error {
	return hostapi.Do(ctx, a, ChangeAPINamesRoute, change)
}
