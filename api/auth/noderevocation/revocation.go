// Package noderevocation defines which certificates of a replaced node the cluster rejects. Its successor can have the
// same name, so the time of issue tells the two apart.
package noderevocation

import (
	"crypto/x509"
	"time"
)

// Prefix and a node's name form the store key of its Revocation.
const Prefix = "/tripod/revoked-nodes/"

// Format is that of the stored Revocation.
const Format = 1

// Revocation rejects the client certificates of one node name that were issued before a time.
type Revocation struct {
	Format       int       `json:"format"`
	IssuedBefore time.Time `json:"issuedBefore"`
}

// Revokes reports whether a node's certificate is rejected. The zero Revocation rejects none.
func (r Revocation) Revokes(c *x509.Certificate) bool { return issueTime(c).Before(r.IssuedBefore) }

// issueTime undoes the backdating by controllers/csr, which is 1% of the lifetime, and between five minutes and two days.
func issueTime(c *x509.Certificate) time.Time {
	return c.NotBefore.Add(max(5*time.Minute, min(48*time.Hour, c.NotAfter.Sub(c.NotBefore)/101)))
}
