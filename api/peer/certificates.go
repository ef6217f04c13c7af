package peer

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// AuthoritiesStatus is the state of the cluster's CAs on one peer.
type AuthoritiesStatus struct {
	// Generation is the newest CA generation, which issues certificates. Ends is when it expires.
	Generation int       `json:"generation"`
	Ends       time.Time `json:"ends"`
	// RecoveryKeys is the number of keys that can decrypt the sealed document in a snapshot. Without one, restoring
	// after the loss of all hosts requires a copy of a peer's PKI directory.
	RecoveryKeys int `json:"recoveryKeys"`
	// RecoveryPublicKey is the public half of the current recovery key. It is not a secret.
	RecoveryPublicKey string `json:"recoveryPublicKey,omitempty"`
	// SiteCertificate is the certificate of the site's chain that expires first. It is zero without a site CA.
	SiteCertificate SiteCertificate `json:"siteCertificate,omitzero"`
	// Problem explains why the sealed document cannot be read.
	Problem string `json:"problem,omitempty"`
}

// SetRecoveryKey replaces all recovery keys of the sealed document with the given public key.
func (a *Admin) SetRecoveryKey(ctx context.Context, public string) error {
	return hostapi.Do(ctx, a, SetRecoveryKeyRoute, RecoveryKeyRequest{Public: public})
}

// AllCertificates lists the CAs and certificates of a cluster.
type AllCertificates struct {
	// Authorities lists the trusted CA generations. The first one issues certificates.
	Authorities []Authority    `json:"authorities"`
	Peers       []Certificates `json:"peers"`
	Nodes       []Certificates `json:"nodes"`
	// SiteChain leads from the issuing cluster CA to the site's root. It is empty without a site CA.
	SiteChain []SiteCertificate `json:"siteChain,omitempty"`
	// CSRPending is true while the cluster holds the key of a CSR whose certificate has not been imported.
	CSRPending bool `json:"csrPending,omitempty"`
	// APINames are the extra DNS names and IP addresses of the API certificate.
	APINames []string `json:"apiNames,omitempty"`
	// NodesError explains why the nodes could not be listed.
	NodesError string `json:"nodesError,omitempty"`
}

// Authority is one generation of the cluster's four CAs, with its creation and expiry times.
type Authority struct {
	Generation int       `json:"generation"`
	Made       time.Time `json:"made"`
	Ends       time.Time `json:"ends"`
}

// Certificates lists the certificates of one peer or node. The list is nil if the host does not report them.
type Certificates struct {
	Name         string            `json:"name"`
	Certificates []pki.Certificate `json:"certificates"`
}

// Certificates returns the CAs and certificates of the whole cluster.
func (a *Admin) Certificates(ctx context.Context) (AllCertificates, error) {
	return hostapi.Call(ctx, a, CertificatesRoute, hostapi.None{})
}

// RotateAuthorities creates the next CA generation.
func (a *Admin) RotateAuthorities(ctx context.Context) error {
	return hostapi.Do(ctx, a, RotateCAsRoute, RotationQuery{})
}

// RetireAuthorities stops trusting all CA generations except the newest.
func (a *Admin) RetireAuthorities(ctx context.Context) error {
	return hostapi.Do(ctx, a, RetireCAsRoute, hostapi.None{})
}
