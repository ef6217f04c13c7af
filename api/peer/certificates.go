package peer

import (
	"time"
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
