package peer

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// TokenInfo describes a join token without its secret.
type TokenInfo struct {
	ID   string   `json:"id"`
	Role pki.Role `json:"role"`
	// Expires is zero for a token that never expires.
	Expires   time.Time `json:"expires,omitzero"`
	SingleUse bool      `json:"singleUse"`
	// Used is set once a host has used a single-use token.
	Used bool `json:"used"`
}

// Tokens returns the join tokens that are neither expired nor revoked, sorted by ID.
func (a *Admin) Tokens(ctx context.Context) (tokens []TokenInfo, err error) {
	return hostapi.Call(ctx, a, TokensRoute, hostapi.None{})
}
