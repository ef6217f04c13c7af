package revocation

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// certificates issues and lists certificates for `controld kubeconfig`. The local store must be current.
type certificates struct{ ledger credentials.Ledger }

func (c certificates) issue(ctx context.Context, q securityapi.IssueRequest) ([]byte, error) {
	certPEM, err := c.tryIssue(ctx, q)
	if errors.Is(err, credentials.ErrRevoked) {
		return nil, hostapi.WithStatus(http.StatusForbidden, err)
	}
	return certPEM, err
}

func (c certificates) tryIssue(ctx context.Context, q securityapi.IssueRequest) ([]byte, error) {
	if hostapi.IsDryRun(ctx) {
		if q.Renews == nil {
			return nil, nil
		}
		return nil, credentials.Check(c.ledger.Records, *q.Renews)
	}
	key, err := x509.ParsePKIXPublicKey(q.PublicKey)
	if err != nil {
		return nil, hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("read the public key: %w", err))
	}
	return c.ledger.Issue(ctx, credentials.Request{
		User: q.User, Groups: q.Groups, Source: credentials.FromCommand, Requester: q.Renews, PublicKey: key, Lifetime: q.Lifetime,
	})
}

func (c certificates) list(context.Context) ([]securityapi.Credential, error) {
	all, err := c.ledger.Certificates()
	if err != nil {
		return nil, err
	}
	return c.describe(all)
}

// describe omits the certificates that have expired.
func (c certificates) describe(recorded []credentials.Certificate) ([]securityapi.Credential, error) {
	ca, err := c.ledger.Authority()
	if err != nil {
		return nil, err
	}
	trusted := append([]*x509.Certificate{ca.Cert}, ca.Others...)
	list, now := []securityapi.Credential{}, time.Now()
	for _, r := range recorded {
		if now.After(r.Expires) {
			continue
		}
		state := securityapi.CredentialValid
		switch err := credentials.Check(c.ledger.Records, r.Identity); {
		case errors.Is(err, credentials.ErrRevoked):
			state = securityapi.CredentialRevoked
		case err != nil:
			return nil, err
		case len(r.Issuer) > 0 && !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return bytes.Equal(ca.SubjectKeyId, r.Issuer) }):
			state = securityapi.CredentialRetired
		}
		list = append(list, securityapi.Credential{
			User: r.User, Groups: r.PlainGroups(), Serial: r.Serial, Source: r.Source, Address: r.Address, Recorded: r.Recorded, Expires: r.Expires, State: state,
		})
	}
	return list, nil
}
