package membershipapi

import (
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// JoinPath is where a host asks any peer's API server to become a peer.
const JoinPath = "/tripod/v1/join"

// JoinRequest is posted twice by a joining host. First without Ready, for the
// authorities; then with Ready, when it listens, to be added to raft.
type JoinRequest struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Address  string `json:"address"`
	PeerPort int    `json:"peerPort"`
	APIPort  int    `json:"apiPort"`
	EtcdPort int    `json:"etcdPort"`
	Ready    bool   `json:"ready,omitempty"`
}

// JoinResponse answers it.
type JoinResponse struct {
	Bundle *pki.Bundle `json:"bundle,omitempty"` // first call only
	// Encryption is the EncryptionConfiguration with its keys; first call only, and empty
	// where nothing is encrypted at rest.
	Encryption []byte       `json:"encryption,omitempty"`
	Cluster    peer.Cluster `json:"cluster"`
	Peers      []string     `json:"peers"` // host:port of the peers' APIs
	Voter      bool         `json:"voter"` // second call: it votes already
	// Security holds the cluster's security settings, so that the new peer has them at its first start.
	Security security.Settings `json:"security,omitzero"`
	// Site holds the site's settings with their secrets; first call only, and nil until all peers share them.
	Site *siteconfig.Record `json:"site,omitempty"`
	// KubernetesMinor is the version that the cluster serves. Peers of 0.2.0 omit it.
	KubernetesMinor kubeversion.Minor `json:"kubernetesMinor,omitempty"`
	// RequiredMemory is the least memory of a new peer, in bytes. Peers of 0.2.0 omit it.
	RequiredMemory int64 `json:"requiredMemory,omitempty"`
}
