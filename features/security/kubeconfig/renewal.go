package kubeconfig

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Identity is the user and the groups that a client certificate names.
type Identity struct {
	User   string
	Groups []string
}

// String quotes the names, because they come from a file that may be forged.
func (i Identity) String() string { return fmt.Sprintf("user %q, groups %q", i.User, i.Groups) }

// Renewal is the result of renewing a kubeconfig.
type Renewal struct {
	// Changed is also true if only the CA bundle was replaced.
	Changed bool
	// Issued has the identity of each new certificate.
	Issued []Identity
}

// renewalPolicy decides whether a certificate that is due is replaced, and with which groups.
type renewalPolicy struct {
	groupsOf groupsFunc
	issuer   issuer
	// confirmed is set if the operator vouches for the file, or if only root on this peer can have written it.
	confirmed bool
}

// check refuses a renewal that would give the file's holder access that it does not have, or is about to lose. trusted
// has the CAs that are not retired, newest first.
func (p renewalPolicy) check(certPEM, keyPEM []byte, trusted []*x509.Certificate, now time.Time) error {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil || !slices.Contains(pair.Leaf.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
		return errors.New("it needs a client certificate and the matching private key: create a new kubeconfig with `controld kubeconfig`")
	}
	cert, reason := pair.Leaf, ""
	switch signer := slices.IndexFunc(trusted, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil }); {
	case p.confirmed:
		return nil
	case signer < 0:
		reason = "is from a retired CA"
	case now.After(cert.NotAfter):
		reason = "expired on " + cert.NotAfter.Format(time.DateOnly)
	case signer > 0 && slices.Contains(cert.Subject.Organization, mastersGroup):
		reason = "would keep its unrestricted access after its CA is retired"
	default:
		return nil
	}
	return fmt.Errorf("the certificate for %s %s: if the file's holder should have this access, run the command again with --yes",
		Identity{cert.Subject.CommonName, cert.Subject.Organization}, reason)
}
