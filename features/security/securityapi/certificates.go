package securityapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// The routes on the admin socket.
var (
	CertificatesRoute = hostapi.Define[hostapi.None, AllCertificates](hostapi.Spec{
		Method: "GET", Path: "/v1/certificates", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	SetRecoveryKeyRoute = hostapi.Define[RecoveryKeyRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/recovery-key", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set the recovery key",
	})
	RotateCAsRoute = hostapi.Define[RotationQuery, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/certificates/rotate", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Started a CA rotation", DryRun: true,
	})
	RetireCAsRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/certificates/retire", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Retired the old CAs", DryRun: true,
	})
)

// SetRecoveryKey replaces all recovery keys of the sealed document with the given one.
func (c Client) SetRecoveryKey(ctx context.Context, key RecoveryKeyRequest) error {
	return hostapi.Do(ctx, c.admin, SetRecoveryKeyRoute, key)
}

// AllCertificates lists the CAs and certificates of a cluster.
type AllCertificates struct {
	// Authorities lists the trusted CA generations. The first one issues certificates.
	Authorities []Authority    `json:"authorities"`
	Peers       []Certificates `json:"peers"`
	Nodes       []Certificates `json:"nodes"`
	// SiteChain leads from the issuing cluster CA to the site's root. It is empty without a site CA.
	SiteChain []peer.SiteCertificate `json:"siteChain,omitempty"`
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
func (c Client) Certificates(ctx context.Context) (AllCertificates, error) {
	return hostapi.Call(ctx, c.admin, CertificatesRoute, hostapi.None{})
}

// RotateAuthorities creates the next CA generation.
func (c Client) RotateAuthorities(ctx context.Context) error {
	return hostapi.Do(ctx, c.admin, RotateCAsRoute, RotationQuery{})
}

// RetireAuthorities stops trusting all CA generations except the newest.
func (c Client) RetireAuthorities(ctx context.Context) error {
	return hostapi.Do(ctx, c.admin, RetireCAsRoute, hostapi.None{})
}

// RecoveryKeyRequest carries the public half of a recovery key.
type RecoveryKeyRequest struct {
	Public string `json:"public"`
	// AuthenticationKey is a secret that is derived from the recovery key. See seal.RecoveryRecipient.
	AuthenticationKey []byte `json:"authenticationKey,omitempty"`
}

// RotationQuery has the options of a CA rotation.
type RotationQuery struct {
	// SelfSigned makes the new CA self-signed although the site CA signed the current one.
	SelfSigned bool `query:"selfSigned"`
	// TokenAlgorithm is ES256 or RS256, for the new ServiceAccount key. Empty keeps the current algorithm.
	TokenAlgorithm string `query:"tokenAlgorithm"`
}
