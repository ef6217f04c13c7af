package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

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
func (a *Admin) RegisterToken(ctx context.Context, request PresharedTokenRequest) (changed bool, err error) {
	return hostapi.Call(ctx, a, RegisterTokenRoute, request)
}

// EnsureDefaultAddressPool creates the AddressPool "default" unless it exists. It fails if the pool has other addresses.
func (a *Admin) EnsureDefaultAddressPool(ctx context.Context, addresses []string) (changed bool, err error) {
	return hostapi.Call(ctx, a, DefaultAddressPoolRoute, addresses)
}
