package peer

import (
	"github.com/tripod-cluster/tripod/api/security"
)

// SecurityStatus is the cluster's security settings and the progress of their rollout.
type SecurityStatus struct {
	Settings security.Settings `json:"settings"`
	// Pending lists the peers and Ready nodes that do not run with the settings yet, each with the reason if it is known.
	Pending []string `json:"pending,omitempty"`
	// Blocked lists the entries of Pending whose hosts report an error, such as an invalid configuration file.
	Blocked []string `json:"blocked,omitempty"`
	// OfflineNodes lists the nodes that are not Ready and will apply the settings when they return.
	OfflineNodes []string `json:"offlineNodes,omitempty"`
}
