package credentials

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
)

// MinLifetime is the shortest lifetime of a certificate. The longest is pki.LeafLifetime.
const MinLifetime = time.Minute

// ErrReserved is wrapped by the error for a user name that IsReserved.
var ErrReserved = errors.New("reserved for the peers' own certificates")

// Ledger issues, lists and revokes client certificates. Its changes need a quorum.
type Ledger struct {
	Records records.Store
	// Authority returns the current cluster CA. Only Issue needs it.
	Authority func() (*pki.Authority, error)
	// OnIssue and OnRevoke, if they are set, are called after each change that this Ledger has made.
	OnIssue  func(Certificate)
	OnRevoke func(user string)
}

// Request describes a new client certificate.
type Request struct {
	User   string
	Groups []string
	Source Source
	// Address is the IP address of the client, if it is known.
	Address string
	// Requester is the certificate that entitles the client to the new one, if there is such a certificate.
	Requester *Identity

	// Only Issue reads these.
	PublicKey crypto.PublicKey
	Lifetime  time.Duration
}

// Validate returns an error if Issue cannot use the request's names or lifetime.
func (r Request) Validate() error {
	switch {
	case r.User == "":
		return errors.New("a user needs a name")
	case r.Lifetime < MinLifetime || r.Lifetime > pki.LeafLifetime:
		return fmt.Errorf("the certificate lifetime must be between %v and 365d, not %v", MinLifetime, r.Lifetime)
	case slices.Contains(r.Groups, ""):
		return errors.New("a group needs a name")
	}
	return nil
}

// Issue signs and records a certificate in the user's current series. It returns the certificate and its chain in PEM.
// The caller decides whether the user may have the groups.
func (l Ledger) Issue(ctx context.Context, r Request) ([]byte, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	ca, err := l.Authority()
	if err != nil {
		return nil, err
	}
	return l.Sign(ctx, r, func(groups []string) ([]byte, error) {
		return ca.IssueFor(pki.Leaf{CommonName: r.User, Organizations: groups, Client: true, Lifetime: r.Lifetime}, r.PublicKey, time.Now())
	})
}

// Sign is like Issue with another signer, which must put exactly the given groups into the certificate. If the user is
// revoked meanwhile, it discards the certificate and starts again, so that a renewal cannot outrun a revocation.
func (l Ledger) Sign(ctx context.Context, r Request, sign func(groups []string) ([]byte, error)) (certPEM []byte, err error) {
	if IsReserved(r.User) {
		return nil, fmt.Errorf("the user name %s is %w: choose another", r.User, ErrReserved)
	}
	err = records.Retry(func() error {
		groups, revocation, err := l.currentGroups(ctx, r)
		if err != nil {
			return err
		}
		certPEM, err = sign(groups)
		if err != nil {
			return err
		}
		leaf, err := pki.ParseCert(certPEM)
		if err != nil {
			return err
		}
		record := describe(leaf, r.Source)
		record.Address = r.Address
		return l.add(ctx, record, revocation)
	})
	if err != nil {
		return nil, err
	}
	return certPEM, nil
}

// currentGroups returns the groups of the new certificate, and the version of the revocation that they depend on.
func (l Ledger) currentGroups(ctx context.Context, r Request) (groups []string, version records.Version, err error) {
	if err := l.Records.ReadIndex(ctx); err != nil {
		return nil, version, fmt.Errorf("read the revocations: %w: see `controld status`", err)
	}
	var latest Revocation
	version, err = l.Records.Get(RevocationsPrefix+r.User, &latest)
	if err != nil {
		return nil, version, err
	}
	if r.Requester != nil {
		if err := Check(l.Records, *r.Requester); err != nil {
			return nil, version, err
		}
	}
	if err := CheckAdminGroup(l.Records, r.Groups); err != nil {
		return nil, version, err
	}
	groups = slices.DeleteFunc(slices.Clone(r.Groups), isSeriesGroup)
	if version.Revision != 0 && !(Identity{r.User, groups}).hasAdminSeries() {
		groups = append(groups, latest.group())
	}
	return groups, version, nil
}

// IsNode reports whether a user name is that of a node.
func IsNode(user string) bool { return strings.HasPrefix(user, NodePrefix) }
