package securityapi

import (
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes for the certificates of users and nodes. The ledger writes their entries in the timeline.
var (
	// IssueRoute returns a certificate and its chain in PEM. It answers with status 403 if the one to renew is revoked.
	// A dry run only checks that.
	IssueRoute = hostapi.Define[IssueRequest, []byte](hostapi.Spec{
		Method: "POST", Path: "/v1/credentials", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: hostapi.NotRecorded, DryRun: true, MaxRequestBytes: 64 << 10,
	})
	// CredentialsRoute lists the recorded certificates that have not expired, sorted by user and expiry.
	CredentialsRoute = hostapi.Define[hostapi.None, []Credential](hostapi.Spec{
		Method: "GET", Path: "/v1/credentials", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum, MaxResponseBytes: 256 << 20,
	})
	RevokeUserRoute = hostapi.Define[RevokeRequest, Revoked](hostapi.Spec{
		Method: "POST", Path: "/v1/credentials/revoke", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: hostapi.NotRecorded, DryRun: true,
	})
	RemoveNodeRoute = hostapi.Define[RevokeRequest, RemovedNode](hostapi.Spec{
		Method: "POST", Path: "/v1/nodes/remove", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: hostapi.NotRecorded, DryRun: true,
	})
)

// IssueRequest asks for a client certificate.
type IssueRequest struct {
	credentials.Identity
	PublicKey []byte        `json:"publicKey,omitempty"` // in PKIX form
	Lifetime  time.Duration `json:"lifetime"`
	// Renews is the subject of the certificate that the new one replaces, if there is one.
	Renews *credentials.Identity `json:"renews,omitempty"`
}

// CredentialState says whether the cluster accepts a certificate.
type CredentialState string

// The states.
const (
	CredentialValid   CredentialState = "valid"
	CredentialRevoked CredentialState = "revoked"
	CredentialRetired CredentialState = "ca-retired"
)

// Credential is an entry of `controld kubeconfig list -o json`.
type Credential struct {
	User string `json:"user"`
	// Groups omits those that name a series.
	Groups   []string           `json:"groups"`
	Serial   string             `json:"serial"`
	Source   credentials.Source `json:"source"`
	Address  string             `json:"address,omitempty"`
	Recorded time.Time          `json:"recorded"`
	Expires  time.Time          `json:"expires"`
	State    CredentialState    `json:"state"`
}

// RevokeRequest names a user or a node.
type RevokeRequest struct {
	Name string `json:"name"`
}

// Revoked is the result of a revocation.
type Revoked struct {
	Name string `json:"name"`
	// Certificates counts the recorded certificates that were valid. Unrecorded ones are revoked too.
	Certificates int `json:"certificates"`
	// Known is false if the cluster has no trace of the name, which may then be mistyped.
	Known bool `json:"known"`
	// LogsIn is set if a certificate came from a login, which the user can repeat.
	LogsIn bool `json:"logsIn,omitempty"`
	// Gaps describes the hosts that may still accept the certificates.
	Gaps []string `json:"gaps"`
}

// RemovedNode is the result of a node's removal.
type RemovedNode struct {
	Revoked
	Pods int `json:"pods"`
	// Peer is the name of the peer on the node's host, if there is one.
	Peer string `json:"peer,omitempty"`
}
