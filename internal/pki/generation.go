package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Generation is one set of a cluster's CAs and its ServiceAccount key. The first is created with the cluster. Each
// later one is cross-signed by its predecessor, so that clients that know only the old CA trust certificates from the
// new one.
type Generation struct {
	Number int       `json:"number"` // 1 and up
	Made   time.Time `json:"made"`
	// Bundle holds only this generation's CAs, with one certificate each. Its SAPub holds the ServiceAccount keys
	// inherited from retired generations; see InheritTokenKeys.
	Bundle Bundle `json:"bundle"`
	// Until is when the keys in SAPub are dropped. Zero keeps them until a manual retirement; see RetireOlder.
	Until time.Time `json:"until,omitzero"`
	// NextCAKey is the PEM private key of the next cluster CA while its CSR is with the site CA.
	NextCAKey []byte `json:"nextCAKey,omitempty"`
}

// ID returns the hash of the cluster CA. It distinguishes generations with the same number, which can exist after an
// old snapshot is restored.
func (g Generation) ID() string {
	c, err := ParseCert(g.Bundle.CA.Cert)
	if err != nil {
		return ""
	}
	return HashCA(c)
}

// Ends returns the earliest expiry time of the generation's CAs.
func (g Generation) Ends() time.Time {
	var first time.Time
	for _, k := range kinds {
		if c, err := ParseCert(k.of(&g.Bundle).Cert); err == nil && (first.IsZero() || c.NotAfter.Before(first)) {
			first = c.NotAfter
		}
	}
	return first
}

// FirstGeneration creates the CAs of a new cluster.
func FirstGeneration(now time.Time) (Generation, error) {
	b, err := newBundle(1, nil, now)
	if err != nil {
		return Generation{}, err
	}
	return Generation{Number: 1, Made: now.UTC().Truncate(time.Second), Bundle: *b}, nil
}

// generationFromBundle returns the issuing generation of b. A bundle has no keys for the other generations that it trusts.
func generationFromBundle(b *Bundle) (Generation, error) {
	g := Generation{Number: 1, Bundle: *b}
	g.Bundle.SAPub = nil
	for _, k := range kinds {
		p := k.of(&g.Bundle)
		c, err := ParseCert(p.Cert)
		if err != nil {
			return Generation{}, fmt.Errorf("CA %s: %w", k.file, err)
		}
		p.Cert = EncodeCert(c.Raw)
		if k.file == "ca" {
			g.Made = c.NotAfter.Add(-AuthorityLifetime)
			g.Number = IssuerGeneration(c) // the CA is self-signed
		}
	}
	return g, nil
}

// NextGeneration creates the successor of the given generations, which are ordered newest first.
func NextGeneration(all []Generation, now time.Time) (Generation, error) {
	if len(all) == 0 {
		return Generation{}, errors.New("cannot create the next CA generation without a previous one")
	}
	g := Generation{Number: all[0].Number + 1, Made: now.UTC().Truncate(time.Second)}
	b, err := newBundle(g.Number, &all[0].Bundle, now)
	if err != nil {
		return Generation{}, fmt.Errorf("create CA generation %d: %w", g.Number, err)
	}
	g.Bundle = *b
	return g, nil
}

// MergeGenerations returns the union of a and b, newest first.
func MergeGenerations(a, b []Generation) []Generation {
	out := slices.Clone(a)
	for _, g := range b {
		if !slices.ContainsFunc(out, func(o Generation) bool { return o.ID() == g.ID() }) {
			out = append(out, g)
		}
	}
	slices.SortStableFunc(out, func(x, y Generation) int {
		return cmp.Or(cmp.Compare(y.Number, x.Number), y.Made.Compare(x.Made))
	})
	return out
}

// tokenKeyActivationDelay is how long a new ServiceAccount key is published before it signs tokens. Verifiers that use OpenID
// discovery may cache the keys for an hour.
const tokenKeyActivationDelay = 70 * time.Minute

// podTokenMaxAge is how long a pod may use a token. Nodes refresh tokens within an hour.
const podTokenMaxAge = 65 * time.Minute

// Current returns the bundle that peers use: the newest generation issues certificates, and all generations are
// trusted. ServiceAccount tokens are signed with the newest key that has been published long enough.
func Current(all []Generation, now time.Time) (*Bundle, error) {
	if len(all) == 0 {
		return nil, errors.New("no CAs")
	}
	b := all[0].Bundle
	b.SAPub = nil
	for _, k := range kinds {
		p := k.of(&b)
		p.Cert = slices.Clone(p.Cert)
		for _, g := range all[1:] {
			p.Cert = append(p.Cert, k.of(&g.Bundle).Cert...)
		}
	}
	var err error
	if b.SAPub, err = serviceAccountPublicKeys(all); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(g Generation) bool { return !now.Before(g.Made.Add(tokenKeyActivationDelay)) })
	if i < 0 { // the cluster is new or a clock was ahead; the oldest key is the most widely known
		i = len(all) - 1
	}
	b.SAKey = all[i].Bundle.SAKey
	return &b, nil
}

// InheritTokenKeys returns g with the ServiceAccount keys of the retired generations added as trusted. Their
// certificates have expired, but legacy token Secrets never expire and may have been copied out of the cluster.
func InheritTokenKeys(g Generation, retired []Generation) (Generation, error) {
	keys, err := serviceAccountPublicKeys(retired)
	g.Bundle.SAPub = append(slices.Clone(g.Bundle.SAPub), keys...)
	return g, err
}

// RetireOlder returns the newest generation as it is after a manual retirement of all others. ServiceAccount keys that
// signed tokens recently stay trusted until pods have refreshed their tokens.
func RetireOlder(all []Generation, now time.Time) (Generation, error) {
	g := all[0]
	g.Bundle.SAPub, g.Until = nil, time.Time{}
	for i, old := range all[1:] {
		until := earlier(now, all[i].Made.Add(tokenKeyActivationDelay)).Add(podTokenMaxAge)
		if !now.Before(until) {
			continue
		}
		pub, err := publicKeyPEM(old.Bundle.SAKey)
		if err != nil {
			return Generation{}, fmt.Errorf("generation %d: %w", old.Number, err)
		}
		g.Bundle.SAPub, g.Until = append(g.Bundle.SAPub, pub...), later(g.Until, until)
	}
	return g, nil
}

// serviceAccountPublicKeys returns the public ServiceAccount keys of the generations, newest first, followed by the keys that they
// inherited.
func serviceAccountPublicKeys(all []Generation) ([]byte, error) {
	var own, retired []byte
	for _, g := range all {
		pub, err := publicKeyPEM(g.Bundle.SAKey)
		if err != nil {
			return nil, fmt.Errorf("generation %d: %w", g.Number, err)
		}
		own, retired = append(own, pub...), append(retired, g.Bundle.SAPub...)
	}
	return append(own, retired...), nil
}

// publicKeyPEM returns the PEM public key of a PEM private key.
func publicKeyPEM(key []byte) ([]byte, error) {
	k, err := ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("ServiceAccount key: %w", err)
	}
	der, err := x509.MarshalPKIXPublicKey(k.Public())
	if err != nil {
		return nil, fmt.Errorf("ServiceAccount key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), nil
}

// ParseCerts parses all certificates in PEM data. It fails if there are none.
func ParseCerts(p []byte) ([]*x509.Certificate, error) {
	var out []*x509.Certificate
	for {
		var b *pem.Block
		if b, p = pem.Decode(p); b == nil {
			break
		}
		if b.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse certificate: %w", err)
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("no PEM certificate found")
	}
	return out, nil
}

func encodeCerts(cs []*x509.Certificate) []byte {
	var b bytes.Buffer
	for _, c := range cs {
		b.Write(EncodeCert(c.Raw))
	}
	return b.Bytes()
}
