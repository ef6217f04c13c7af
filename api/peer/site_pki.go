package peer

import (
	"time"
)

// SiteCertificate describes one certificate of the chain from the cluster CA to the site's root.
type SiteCertificate struct {
	Subject string    `json:"subject"`
	Issuer  string    `json:"issuer"`
	Starts  time.Time `json:"starts"`
	Ends    time.Time `json:"ends"`
}
