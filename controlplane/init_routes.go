package controlplane

import (
	"context"
	"fmt"

	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/controlplane/internal/addresspool"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// initRoutes returns the routes with which `controld init` configures a cluster once it serves.
func (p *Peer) initRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peer.RegisterTokenRoute, func(ctx context.Context, request peer.PresharedTokenRequest) (bool, error) {
			return p.tokenIssuer().Register(ctx, request)
		}),
		hostapi.Handle(peer.DefaultAddressPoolRoute, p.ensureDefaultAddressPool),
	}
}

func (p *Peer) ensureDefaultAddressPool(ctx context.Context, addresses []string) (bool, error) {
	api, err := p.api.Await(ctx)
	if err != nil {
		return false, err
	}
	client, err := dynamic.NewForConfig(api.LoopbackConfig())
	if err != nil {
		return false, fmt.Errorf("make client: %w", err)
	}
	return addresspool.EnsureDefault(ctx, client, addresses)
}
