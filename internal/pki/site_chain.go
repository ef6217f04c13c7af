package pki

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	maxSiteChainLength = 8
	// maxRSABits is the largest key that Go's TLS client accepts anywhere in a server's chain.
	maxRSABits = 8192
)

// buildSiteChain finds the certificate for key among certs, and returns its validated chain up to a self-signed root.
func buildSiteChain(key crypto.PublicKey, certs []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	// A CA that was renewed has several certificates. Prefer the one that lasts longest.
	certs = slices.SortedStableFunc(slices.Values(certs), func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	i := slices.IndexFunc(certs, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(key) && !selfIssued(c)
	})
	if i < 0 {
		return nil, ErrOtherKey
	}
	var links, others []*x509.Certificate
	for _, c := range certs {
		if isRolloverLink(c) {
			links = append(links, c)
		} else {
			others = append(others, c)
		}
	}
	// A chain through a link serves the clients of both the old and the new root.
	linksLast := slices.Concat(others, links)
	if chain, err := followIssuers(certs[i], slices.Concat(links, others), linksLast, now); err == nil {
		return chain, nil
	}
	return followIssuers(certs[i], linksLast, linksLast, now)
}

// followIssuers returns the validated chain from c to a root. It takes the first issuer that fits from certs, and from
// afterLink once it has passed a link, because two roots may have links in both directions.
func followIssuers(c *x509.Certificate, certs, afterLink []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	var chain []*x509.Certificate
	for len(chain) < maxSiteChainLength {
		err := checkSiteCert(c, len(chain), now)
		if err != nil {
			return nil, fmt.Errorf("the certificate %q %w", FormatName(c.Subject), err)
		}
		if chain = append(chain, c); isRolloverLink(c) {
			certs = afterLink
		} else if selfIssued(c) {
			return chain, nil
		}
		if c, err = findIssuer(c, certs); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the chain does not reach a root within %d certificates: leave out cross-certificates", maxSiteChainLength)
}

func selfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// isRolloverLink reports whether c certifies a CA's key with another key of the same CA (RFC 5280, section 6.1). A
// certificate with an obsolete signature algorithm counts as a root, whose signature no client checks.
func isRolloverLink(c *x509.Certificate) bool {
	if !selfIssued(c) {
		return false
	}
	var insecure x509.InsecureAlgorithmError
	err := c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature)
	return err != nil && !errors.As(err, &insecure) && !errors.Is(err, x509.ErrUnsupportedAlgorithm)
}

// restrictsDirectoryNames reports whether c has permitted subtrees for subjects (RFC 5280, section 4.2.1.10). Go ignores
// them in a non-critical extension, but OpenSSL enforces them.
func restrictsDirectoryNames(c *x509.Certificate) (restricted bool) {
	const directoryNameTag, emptyName = 4, "\x30\x00"
	var constraints struct {
		Permitted []struct{ Base asn1.RawValue } `asn1:"optional,tag:0"`
	}
	for _, extension := range c.Extensions {
		if extension.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 30}) {
			_, _ = asn1.Unmarshal(extension.Value, &constraints) // The certificate parser has checked the syntax.
		}
	}
	for _, subtree := range constraints.Permitted {
		if subtree.Base.Tag == directoryNameTag {
			if string(subtree.Base.Bytes) == emptyName { // It permits every subject.
				return false
			}
			restricted = true
		}
	}
	return restricted
}

func findIssuer(c *x509.Certificate, certs []*x509.Certificate) (*x509.Certificate, error) {
	if slices.Contains([]x509.SignatureAlgorithm{x509.UnknownSignatureAlgorithm, x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1}, c.SignatureAlgorithm) {
		return nil, fmt.Errorf("the certificate %q has a weak or unsupported signature algorithm: have it signed with RSA or ECDSA, and SHA-256 or stronger", FormatName(c.Subject))
	}
	for _, issuer := range certs {
		if bytes.Equal(issuer.RawSubject, c.RawIssuer) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil {
			return issuer, nil
		}
	}
	return nil, fmt.Errorf("the chain lacks the certificate of %q that signed %q: give all certificates up to and including the root", FormatName(c.Issuer), FormatName(c.Subject))
}

// checkSiteCert checks one certificate of the chain, which has casBelow CAs below it. The error continues a sentence
// about the certificate.
func checkSiteCert(c *x509.Certificate, casBelow int, now time.Time) error {
	rsaKey, _ := c.PublicKey.(*rsa.PublicKey)
	version1Root := c.Version == 1 && selfIssued(c) // version 1 has no extensions
	switch {
	case !c.IsCA && !version1Root:
		return errors.New("is not a CA certificate: have it issued with basicConstraints CA:TRUE, or from the AD CS template SubCA")
	case c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageCertSign == 0:
		return errors.New("may not sign certificates: have it issued with the key usage keyCertSign")
	case len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0 && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return errors.New("does not allow TLS servers: have it issued with the extended key usage serverAuth, or with none")
	case c.BasicConstraintsValid && c.MaxPathLen >= 0 && c.MaxPathLen < casBelow:
		return fmt.Errorf("has pathlen:%d, which does not allow the cluster CA below it: have the CSR signed by a CA that may issue CA certificates", c.MaxPathLen)
	case now.Before(c.NotBefore):
		return fmt.Errorf("is not valid before %s, and this host's clock says %s: correct the clock, or wait", c.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case now.After(c.NotAfter):
		return fmt.Errorf("expired on %s: get a current one, or correct this host's clock", c.NotAfter.Format(time.DateOnly))
	case len(c.UnhandledCriticalExtensions) > 0:
		return fmt.Errorf("has the critical extension %s in a form that Kubernetes clients reject: have it issued without that extension", c.UnhandledCriticalExtensions[0])
	case restrictsDirectoryNames(c):
		return errors.New("permits only certain directory names, so OpenSSL would reject the API certificate: have it issued with name constraints only on DNS names and IP addresses")
	case rsaKey != nil && rsaKey.N.BitLen() > maxRSABits && (!selfIssued(c) || isRolloverLink(c)):
		return fmt.Errorf("has an RSA key of more than %d bits, which Kubernetes clients reject: have the CSR signed by another CA", maxRSABits)
	}
	return nil
}

// CheckAPINames returns an error if the name constraints of the site's chain exclude an extra API name, or leave no
// name by which a client could verify the API with the site's root. It returns nil without a site CA.
func (g Generation) CheckAPINames() error {
	ca, err := g.Bundle.CA.authority()
	if err != nil || len(ca.Site) == 0 {
		return err
	}
	dns, ips := splitAPINames(g.Bundle.APINames)
	leaf, advice := sniLeaf(dns), "use only API names that its name constraints permit, or have the constraints changed"
	if leaf.IPs = ips; len(dns) == 0 {
		leaf.DNSNames = append(slices.Clone(serviceNames), "localhost")
		advice = "the API needs an extra DNS name, and the name constraints must permit all extra names (`controld init --api-name`, `controld certificates names`)"
	}
	if err := ca.verifyWithSiteRoot(leaf); err != nil {
		return fmt.Errorf("the site's chain does not allow the API certificate (%w): %s", err, advice)
	}
	return nil
}

// verifyWithSiteRoot signs a trial certificate and verifies it as a client of the site would. It uses the time at which
// the chain became valid, so that names can still be changed after the chain has expired.
func (a *Authority) verifyWithSiteRoot(l Leaf) error {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: a.Cert.NotBefore}
	for _, c := range a.Site {
		options.Intermediates.AddCert(c)
		options.CurrentTime = later(options.CurrentTime, c.NotBefore)
	}
	options.Roots.AddCert(a.Site[len(a.Site)-1])
	certPEM, _, err := a.Issue(l, options.CurrentTime)
	if err != nil {
		return err
	}
	trial, err := ParseCert(certPEM)
	if err != nil {
		return err
	}
	_, err = trial.Verify(options)
	return err
}
