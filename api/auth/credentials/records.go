package credentials

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// CertificatesPrefix, an escaped user name, a slash and a serial number form the store key of a Certificate.
	CertificatesPrefix = "/tripod/certificates/"
	// keepExpired is how long a record outlives its certificate. It tolerates a leader whose clock is ahead.
	keepExpired = 24 * time.Hour
	// maxPerSource bounds the records that one user or node can cause, as by logging in. Those that expire first are dropped.
	maxPerSource = 50
	// pruneBatch is the most deletions in one transaction.
	pruneBatch = 100
)

// Source says how a certificate was issued. Its values are stored.
type Source string

// The sources.
const (
	FromCommand Source = "command" // `controld kubeconfig`
	FromCSR     Source = "csr"
	FromLogin   Source = "login"
	// FromUse marks a certificate that had no record when it was used, such as one from an earlier release.
	FromUse Source = "seen"
)

// Certificate is the record of a client certificate.
type Certificate struct {
	Format int `json:"format"`
	Identity
	Serial   string    `json:"serial"` // in hexadecimal
	Source   Source    `json:"source"`
	Address  string    `json:"address,omitempty"` // of the client that requested it
	Recorded time.Time `json:"recorded"`
	Expires  time.Time `json:"expires"`
	// Issuer is the CA's key identifier.
	Issuer []byte `json:"issuer,omitempty"`
}

func describe(leaf *x509.Certificate, source Source) Certificate {
	return Certificate{
		Format: format, Identity: Identity{leaf.Subject.CommonName, leaf.Subject.Organization}, Serial: leaf.SerialNumber.Text(16),
		Source: source, Recorded: time.Now().UTC().Truncate(time.Second), Expires: leaf.NotAfter, Issuer: leaf.AuthorityKeyId,
	}
}

func userPrefix(user string) string { return CertificatesPrefix + url.PathEscape(user) + "/" }

func (c Certificate) key() string { return userPrefix(c.User) + c.Serial }

func byExpiry(a, b Certificate) int {
	return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.Serial, b.Serial))
}

func (l Ledger) add(ctx context.Context, record Certificate, guard records.Version) error {
	values := map[string]any{record.key(): record}
	if record.Source != FromCommand {
		earlier, err := l.CertificatesOf(record.User)
		if err != nil {
			return err
		}
		earlier = slices.DeleteFunc(earlier, func(c Certificate) bool { return c.Source != record.Source })
		for _, c := range earlier[:max(0, len(earlier)+1-maxPerSource)] {
			values[c.key()] = nil
		}
	}
	if err := l.Records.Write(ctx, values, guard); err != nil {
		return err
	}
	if l.OnIssue != nil {
		l.OnIssue(record)
	}
	return nil
}

// Observe records a certificate that the API has accepted, unless it has a record.
func (l Ledger) Observe(ctx context.Context, leaf *x509.Certificate) error {
	record := describe(leaf, FromUse)
	version, err := l.Records.Get(record.key(), nil)
	if err != nil || version.Revision != 0 {
		return err
	}
	if err := l.add(ctx, record, version); !errors.Is(err, records.ErrChanged) { // This replica lagged.
		return err
	}
	return nil
}

// CertificatesOf returns a user's records from the local replica, sorted by expiry.
func (l Ledger) CertificatesOf(user string) ([]Certificate, error) {
	all, err := records.List[Certificate](l.Records, userPrefix(user))
	return slices.SortedFunc(maps.Values(all), byExpiry), err
}

// Certificates returns all records from the local replica, sorted by user and expiry.
func (l Ledger) Certificates() ([]Certificate, error) {
	all, err := records.List[Certificate](l.Records, CertificatesPrefix)
	return slices.SortedFunc(maps.Values(all), func(a, b Certificate) int { return cmp.Or(cmp.Compare(a.User, b.User), byExpiry(a, b)) }), err
}

// Prune deletes the records of certificates that expired more than a day before now.
func (l Ledger) Prune(ctx context.Context, now time.Time) error {
	all, err := l.Certificates()
	if err != nil {
		return err
	}
	expired := slices.DeleteFunc(all, func(c Certificate) bool { return now.Sub(c.Expires) <= keepExpired })
	for batch := range slices.Chunk(expired, pruneBatch) {
		values := map[string]any{}
		for _, c := range batch {
			values[c.key()] = nil
		}
		if err := l.Records.Write(ctx, values); err != nil {
			return err
		}
	}
	return nil
}
