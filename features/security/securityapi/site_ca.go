package securityapi

import (
	"context"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	CreateCSRRoute = hostapi.Define[CSROptions, PEMData](hostapi.Spec{
		Method: "POST", Path: "/v1/certificates/csr", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Created a CSR for the site CA", MaxRequestBytes: 2 << 20,
	})
	CancelCSRRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "DELETE", Path: "/v1/certificates/csr", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Cancelled the CSR for the site CA",
	})
	ImportCertificatesRoute = hostapi.Define[PEMData, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/certificates/import", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Imported a certificate from the site CA", DryRun: true, MaxRequestBytes: 2 << 20,
	})
	ChangeAPINamesRoute = hostapi.Define[APINamesChange, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/certificates/names", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Changed the names in the API certificate", DryRun: true, MaxRequestBytes: 2 << 20,
	})
)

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
func (c Client) CreateCSR(ctx context.Context, o CSROptions) ([]byte, error) {
	csr, err := hostapi.Call(ctx, c.admin, CreateCSRRoute, o)
	return []byte(csr.PEM), err
}

// CancelCSR discards the key of a pending CSR, if there is one.
func (c Client) CancelCSR(ctx context.Context) error {
	return hostapi.Do(ctx, c.admin, CancelCSRRoute, hostapi.None{})
}

// ChangeAPINames changes the extra names of the API certificate on all peers.
func (c Client) ChangeAPINames(ctx context.Context, change APINamesChange) error {
	return hostapi.Do(ctx, c.admin, ChangeAPINamesRoute, change)
}
