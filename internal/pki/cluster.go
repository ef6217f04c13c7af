package pki

import (
	"fmt"
	"strconv"
	"time"
)

// ServerName is the name that every API serving certificate carries, and that a
// client verifies whichever peer it dials.
const ServerName = "kubernetes"

// Bundle is what a peer needs of its cluster: the authorities that issue now, what
// else is trusted beside them, and the ServiceAccount keys, in PEM. It is what a
// joining peer receives, and is secret.
type Bundle struct {
	CA           Pair `json:"ca"`
	PeerCA       Pair `json:"peerCA"`
	EtcdCA       Pair `json:"etcdCA"`
	FrontProxyCA Pair `json:"frontProxyCA"`
	// SAKey signs ServiceAccount tokens.
	SAKey []byte `json:"saKey"`
	// SAPub are the public keys by which tokens are verified, the signing one first.
	// Empty means that of SAKey alone.
	SAPub []byte `json:"saPub,omitempty"`
	// APINames are the extra DNS names and IP addresses of the API certificate, as NormalizeAPINames returns them.
	APINames []string `json:"apiNames,omitempty"`
}

// Pair is an authority in PEM.
type Pair struct {
	// Cert begins with the certificate that Key belongs to. Others behind it are
	// trusted too: authorities that issue no longer, and whose certificates live.
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
	// Cross certifies the same key by the authority before this one, and so on back to
	// the oldest: who trusts only an older one verifies through them.
	Cross []byte `json:"cross,omitempty"`
	// Site is the certificate that a site CA issued for Key, followed by its chain up to the root. Only the cluster CA
	// can have one. The API sends it to clients, but the cluster never trusts it.
	Site []byte `json:"site,omitempty"`
}

// String keeps key material out of logs.
func (Bundle) String() string { return "pki.Bundle(secret)" }

// GoString keeps it out of %#v too.
func (b Bundle) GoString() string { return b.String() }

// kinds are the authorities of a cluster: the file of each in a Dir, the common name
// of the first generation, and where it is in a Bundle.
var kinds = []struct {
	file, name string
	of         func(*Bundle) *Pair
}{
	{"ca", "tripod-ca", func(b *Bundle) *Pair { return &b.CA }},
	{"peer-ca", "tripod-peer-ca", func(b *Bundle) *Pair { return &b.PeerCA }},
	{"etcd/ca", "tripod-etcd-ca", func(b *Bundle) *Pair { return &b.EtcdCA }},
	{"front-proxy-ca", "tripod-front-proxy-ca", func(b *Bundle) *Pair { return &b.FrontProxyCA }},
}

// NewBundle makes the authorities of a new cluster.
func NewBundle(now time.Time) (*Bundle, error) { return newBundle(1, nil, now) }

// newBundle makes all authorities of a generation. Those of before, where there are
// any, certify them.
func newBundle(number int, before *Bundle, now time.Time) (*Bundle, error) {
	return newBundleWithSiteKey(number, before, nil, now)
}

// newBundleWithSiteKey is like newBundle, but uses site for the cluster CA unless it is nil.
func newBundleWithSiteKey(number int, before *Bundle, site *siteCertifiedKey, now time.Time) (*Bundle, error) {
	b, tokenAlgorithm := &Bundle{}, defaultTokenAlgorithm
	if before != nil {
		b.APINames, tokenAlgorithm = before.APINames, before.TokenAlgorithm()
	}
	for _, k := range kinds {
		name := k.name
		if number > 1 {
			// Verifiers look for an issuer by its name: the same one with another key would
			// be taken for it by some of them.
			name += "-" + strconv.Itoa(number)
		}
		// A clock that is ahead now, by some hours of local time or by a year, is set back later.
		from, to := now.Add(-peerCertBackdate), now.Add(AuthorityLifetime)
		var old *Authority
		if before != nil {
			var err error
			if old, err = k.of(before).authority(); err != nil {
				return nil, fmt.Errorf("CA %s: %w", k.file, err)
			}
			// Where the clock is further off, the authority before says when the cluster lives.
			from, to = earlier(from, old.Cert.NotBefore), later(to, old.Cert.NotAfter)
		}
		var a *Authority
		var err error
		if site != nil && k.file == "ca" {
			a, err = site.authority(from, to)
		} else {
			a, err = newAuthority(name, from, to)
		}
		if err != nil {
			return nil, err
		}
		p := k.of(b)
		if p.Key, err = EncodeKey(a.Key); err != nil {
			return nil, err
		}
		p.Cert = a.CertPEM()
		if old == nil {
			continue
		}
		if p.Cross, err = old.certify(a.Cert); err != nil {
			return nil, err
		}
		p.Cross = append(p.Cross, encodeCerts(old.Cross)...)
	}
	return b, b.GenerateTokenKey(tokenAlgorithm)
}

func (p *Pair) authority() (*Authority, error) {
	a, err := ParseAuthority(p.Cert, p.Key)
	if err != nil {
		return nil, err
	}
	if len(p.Cross) > 0 {
		if a.Cross, err = ParseCerts(p.Cross); err != nil {
			return nil, fmt.Errorf("cross certificates: %w", err)
		}
	}
	if len(p.Site) > 0 {
		if a.Site, err = ParseCerts(p.Site); err != nil {
			return nil, fmt.Errorf("certificates of the site CA: %w", err)
		}
	}
	return a, nil
}
