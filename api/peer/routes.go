package peer

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// This file has the rows behind the methods of Admin. A new feature defines its rows in its own package.

// The routes that report or change the state of Raft itself, and are needed when there is no quorum.
var (
	StatusRoute = hostapi.Define[hostapi.None, Status](hostapi.Spec{
		Method: "GET", Path: "/v1/status", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	StepDownRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/step-down", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Transferred the leadership", DryRun: true,
	})
	AgreeRoute = hostapi.Define[ClusterIDRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/agree", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Asked the peers to accept a restore",
	})
	FollowRoute = hostapi.Define[ClusterIDRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/follow", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Chose the cluster to follow after a split brain",
	})
	ReaddressStatusRoute = hostapi.Define[ReaddressQuery, ReaddressStatus](hostapi.Spec{
		Method: "GET", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	ReaddressRoute = hostapi.Define[ReaddressRequest, ReaddressStatus](hostapi.Spec{
		Method: "POST", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Requested an address change", MaxRequestBytes: 1 << 20,
	})
	CancelReaddressRoute = hostapi.Define[hostapi.None, ReaddressStatus](hostapi.Spec{
		Method: "DELETE", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Cancelled an address change",
	})
)

// The routes that use the Kubernetes API, which starts only when the store has caught up.
var (
	WhyRoute = hostapi.Define[WhyQuery, Why](hostapi.Spec{
		Method: "GET", Path: "/v1/why", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	TokensRoute = hostapi.Define[hostapi.None, []TokenInfo](hostapi.Spec{
		Method: "GET", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	DeleteTokenRoute = hostapi.Define[DeleteTokenRequest, hostapi.None](hostapi.Spec{
		Method: "DELETE", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Revoked a join token", DryRun: true,
	})
	CreateTokenRoute = hostapi.Define[TokenRequest, TokenResponse](hostapi.Spec{
		Method: "POST", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Created a join token",
	})
)

// The routes that check the store themselves, so that they can offer a local result.
var (
	SaveSnapshotRoute = hostapi.Define[SnapshotQuery, SavedSnapshot](hostapi.Spec{
		Method: "POST", Path: "/v1/snapshots", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Saved a snapshot",
	})
	CertificatesRoute = hostapi.Define[hostapi.None, AllCertificates](hostapi.Spec{
		Method: "GET", Path: "/v1/certificates", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
)

// The routes of `controld poweroff`, which a UPS must be able to run without a quorum. It records its own timeline entries.
var (
	PoweroffProgressRoute = hostapi.Define[hostapi.None, PoweroffProgress](hostapi.Spec{
		Method: "GET", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	PoweroffRoute = hostapi.Define[PoweroffRequest, PoweroffPlan](hostapi.Spec{
		Method: "POST", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded,
	})
	CancelPoweroffRoute = hostapi.Define[hostapi.None, PoweroffCancellation](hostapi.Spec{
		Method: "DELETE", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded,
	})
)

// The routes for membership and networks.
var (
	RegisterTokenRoute = hostapi.Define[PresharedTokenRequest, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/preshared-tokens", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Registered a pre-shared join token", MaxRequestBytes: 64 << 10,
	})
	RemovePeerRoute = hostapi.Define[RemovePeerRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/peers/remove", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Removed a peer", DryRun: true,
	})
	DefaultAddressPoolRoute = hostapi.Define[[]string, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/default-address-pool", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set up the default address pool", MaxRequestBytes: 64 << 10,
	})
	NetworksRoute = hostapi.Define[hostapi.None, NetworksStatus](hostapi.Spec{
		Method: "GET", Path: "/v1/networks", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	AddFamilyRoute = hostapi.Define[FamilyRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/networks", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Added an IP family", DryRun: true,
	})
	ExpandPodNetworkRoute = hostapi.Define[ExpandRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/networks/expand", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Expanded the pod network", DryRun: true,
	})
)

// The routes for CAs, keys and security settings.
var (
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
	EncryptionRoute = hostapi.Define[hostapi.None, SecretEncryption](hostapi.Spec{
		Method: "GET", Path: "/v1/encryption", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	RotateEncryptionKeyRoute = hostapi.Define[hostapi.None, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/encryption/rotate", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested a rotation of the encryption key", DryRun: true,
	})
	SecurityRoute = hostapi.Define[hostapi.None, SecurityStatus](hostapi.Spec{
		Method: "GET", Path: "/v1/security", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	HardenRoute = hostapi.Define[HardenRequest, HardenResult](hostapi.Spec{
		Method: "POST", Path: "/v1/security", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set the security settings",
	})
	AuditCISRoute = hostapi.Define[hostapi.None, AuditReport](hostapi.Spec{
		Method: "GET", Path: AuditCISPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
)

// The routes for fencing and for the power of a node.
var (
	FencingRoute = hostapi.Define[hostapi.None, FencingStatus](hostapi.Spec{
		Method: "GET", Path: FencingPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
		Timeout: 3 * time.Second,
	})
	SetFencingRoute = hostapi.Define[FencingRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: FencingPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set the fencing settings", DryRun: true, Timeout: 30 * time.Second, MaxRequestBytes: 128 << 10,
	})
	FenceNodeRoute = hostapi.Define[FenceNodeRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: FenceNodePath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested the fencing of a node", DryRun: true, Timeout: 30 * time.Second, MaxRequestBytes: 128 << 10,
	})
	PowerRoute = hostapi.Define[PowerQuery, PowerStatus](hostapi.Spec{
		Method: "GET", Path: PowerPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	RequestPowerRoute = hostapi.Define[PowerRequest, PowerProgress](hostapi.Spec{
		Method: "POST", Path: PowerPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested a power action for a node", DryRun: true, MaxRequestBytes: 64 << 10,
	})
)

// ClusterIDRequest names a cluster by its ID of 16 hex digits.
type ClusterIDRequest struct {
	ClusterID string `json:"clusterID"`
}

// ReaddressQuery says whether the status includes the manual steps.
type ReaddressQuery struct {
	Manual bool `query:"manual"`
}

// WhyQuery names the object to explain.
type WhyQuery struct {
	Kind      string `query:"kind"`
	Namespace string `query:"namespace"`
	Name      string `query:"name"`
}

// SnapshotQuery says whether a peer that cannot catch up saves what it has.
type SnapshotQuery struct {
	AllowStale bool `query:"allowStale"`
}

// DeleteTokenRequest names a join token.
type DeleteTokenRequest struct {
	ID string `json:"id"`
}

// RemovePeerRequest names a peer by its name or ID.
type RemovePeerRequest struct {
	Peer string `json:"peer"`
}

// RecoveryKeyRequest carries the public half of a recovery key.
type RecoveryKeyRequest struct {
	Public string `json:"public"`
}

// RotationQuery has the options of a CA rotation.
type RotationQuery struct {
	// SelfSigned makes the new CA self-signed although the site CA signed the current one.
	SelfSigned bool `query:"selfSigned"`
	// TokenAlgorithm is ES256 or RS256, for the new ServiceAccount key. Empty keeps the current algorithm.
	TokenAlgorithm string `query:"tokenAlgorithm"`
}

// PowerQuery has the arguments of Admin.Power.
type PowerQuery struct {
	Node  string `query:"node"`
	Probe bool   `query:"probe"`
}
