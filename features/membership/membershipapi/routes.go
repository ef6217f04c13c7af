package membershipapi

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// The routes on the admin socket.
var (
	TokensRoute = hostapi.Define[hostapi.None, []TokenInfo](hostapi.Spec{
		Method: "GET", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	DeleteTokenRoute = hostapi.Define[DeleteTokenRequest, hostapi.None](hostapi.Spec{
		Method: "DELETE", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Revoked a join token", DryRun: true,
	})
	CreateTokenRoute = hostapi.Define[TokenRequest, TokenResponse](hostapi.Spec{
		Method: "POST", Path: "/v1/token", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Created a join token",
	})
	RegisterTokenRoute = hostapi.Define[PresharedTokenRequest, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/preshared-tokens", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Registered a pre-shared join token", MaxRequestBytes: 64 << 10,
	})
	RemovePeerRoute = hostapi.Define[RemovePeerRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/peers/remove", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Removed a peer", DryRun: true,
	})
)

// TokenRequest asks for a new join token.
type TokenRequest struct {
	Role pki.Role      `json:"role"`
	TTL  time.Duration `json:"ttl"`
	// SkipApt leaves TokenResponse.Apt empty. For a peer token, that saves the node token which the line would carry.
	SkipApt bool `json:"skipApt,omitempty"`
	// SingleUse makes the request fail unless the token works once, as every peer token of a hardened cluster does.
	SingleUse bool `json:"singleUse,omitempty"`
	// NodeName limits a node token to one name, which may be that of a removed node or of one that is not Ready.
	NodeName string `json:"nodeName,omitempty"`
}

// TokenResponse carries a join token: a secret.
type TokenResponse struct {
	Word    string    `json:"word"`
	Host    string    `json:"host"` // the address of the answering peer
	Expires time.Time `json:"expires"`
	// Apt is the command that sets a new host's apt up, with a node token whatever the role; "": the supply has no packages.
	Apt string `json:"apt,omitempty"`
	// SingleUse is set if only the first host can join with the token.
	SingleUse bool `json:"singleUse,omitempty"`
}

// Token asks for a new join token.
func (c Client) Token(ctx context.Context, r TokenRequest) (TokenResponse, error) {
	return hostapi.Call(ctx, c.admin, CreateTokenRoute, r)
}

// RemovePeer removes a peer by name or ID from the cluster, for good.
func (c Client) RemovePeer(ctx context.Context, nameOrID string) error {
	return hostapi.Do(ctx, c.admin, RemovePeerRoute, RemovePeerRequest{Peer: nameOrID})
}

const maxTokenTTL = 365 * 24 * time.Hour

// CheckTokenTTL returns an error if a join token cannot have this lifetime.
func CheckTokenTTL(ttl time.Duration) error {
	if ttl < time.Second || ttl > maxTokenTTL {
		return fmt.Errorf("the token lifetime must be between 1s and %v, not %v", maxTokenTTL, ttl)
	}
	return nil
}

// PresharedTokenRequest registers a join token that the operator has generated.
type PresharedTokenRequest struct {
	Token string        `json:"token"` // tripod1.ROLE.ID.SECRET
	TTL   time.Duration `json:"ttl"`
}

// RegisterToken makes a pre-shared token valid. It changes nothing if the token was registered before, even if the token
// has since expired or been revoked.
func (c Client) RegisterToken(ctx context.Context, request PresharedTokenRequest) (changed bool, err error) {
	return hostapi.Call(ctx, c.admin, RegisterTokenRoute, request)
}

// DeleteTokenRequest names a join token.
type DeleteTokenRequest struct {
	ID string `json:"id"`
}

// RemovePeerRequest names a peer by its name or ID.
type RemovePeerRequest struct {
	Peer string `json:"peer"`
}

// TokenInfo describes a join token without its secret.
type TokenInfo struct {
	ID   string   `json:"id"`
	Role pki.Role `json:"role"`
	// Expires is zero for a token that never expires.
	Expires   time.Time `json:"expires,omitzero"`
	SingleUse bool      `json:"singleUse"`
	// Used is set once a host has used a single-use token.
	Used bool `json:"used"`
	// NodeName is set if the token is made for one node name.
	NodeName string `json:"nodeName,omitempty"`
}

// Tokens returns the join tokens that are neither expired nor revoked, sorted by ID.
func (c Client) Tokens(ctx context.Context) (tokens []TokenInfo, err error) {
	return hostapi.Call(ctx, c.admin, TokensRoute, hostapi.None{})
}
