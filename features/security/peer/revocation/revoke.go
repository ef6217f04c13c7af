package revocation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// revoker revokes certificates, and finds out where that has no effect yet. The local store must be current.
type revoker struct {
	ledger credentials.Ledger
	gaps   func(context.Context) []string
}

func (r revoker) revokeUser(ctx context.Context, q securityapi.RevokeRequest) (securityapi.Revoked, error) {
	if node, isNode := strings.CutPrefix(q.Name, credentials.NodePrefix); isNode {
		return securityapi.Revoked{}, fmt.Errorf("%s is a node: run `controld node remove %s`", q.Name, node)
	}
	return r.revokeAsTyped(ctx, q.Name)
}

func (r revoker) revoke(ctx context.Context, user string) (securityapi.Revoked, error) {
	result, err := r.preview(user)
	if err != nil {
		return result, err
	}
	if !hostapi.IsDryRun(ctx) {
		if err := r.ledger.Revoke(ctx, user); err != nil {
			return result, err
		}
	}
	result.Gaps = append([]string{}, r.gaps(ctx)...)
	return result, nil
}

func (r revoker) preview(user string) (securityapi.Revoked, error) {
	result := securityapi.Revoked{Name: user}
	if err := r.ledger.CheckRevocable(user); err != nil {
		return result, err
	}
	recorded, err := r.ledger.CertificatesOf(user)
	if err != nil {
		return result, err
	}
	described, err := certificates{r.ledger}.describe(recorded)
	if err != nil {
		return result, err
	}
	wasRevoked, err := r.ledger.WasRevoked(user)
	if err != nil {
		return result, err
	}
	result.Certificates = len(slices.DeleteFunc(described, func(c securityapi.Credential) bool { return c.State != securityapi.CredentialValid }))
	result.Known = wasRevoked || len(recorded) > 0 || user == credentials.AdminUser
	result.LogsIn = slices.ContainsFunc(recorded, func(c credentials.Certificate) bool { return c.Source == credentials.FromLogin })
	return result, nil
}
