package peer

import (
	"strings"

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
	// ExemptNamespaces lists the namespaces whose label exempts them from Pod Security.
	ExemptNamespaces []string `json:"exemptNamespaces,omitempty"`
	// PodSecurityWaitsFor lists the peers that must be upgraded before the default Pod Security level is enforced.
	PodSecurityWaitsFor []string `json:"podSecurityWaitsFor,omitempty"`
}

// PodSecurityNotes says where pods can be privileged, apart from kube-system.
func (s SecurityStatus) PodSecurityNotes() (notes []string) {
	if len(s.PodSecurityWaitsFor) > 0 {
		notes = append(notes, "the default Pod Security level is not enforced until these peers run this release: "+strings.Join(s.PodSecurityWaitsFor, ", "))
	}
	if len(s.ExemptNamespaces) > 0 {
		notes = append(notes, "these namespaces are exempt from Pod Security, so whoever can create pods in them is root on the nodes: "+strings.Join(s.ExemptNamespaces, ", "))
	}
	return notes
}
