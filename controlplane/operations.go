package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/controlplane/internal/operations"
	"github.com/tripod-cluster/tripod/internal/operation"
	"github.com/tripod-cluster/tripod/internal/records"
)

// operationSources lists where the state of each kind of operation comes from.
func (p *Peer) operationSources() map[operation.Kind]operations.Source {
	return map[operation.Kind]operations.Source{
		operation.Upgrade:       p.artifacts.Upgrades.Unfinished,
		operation.Hardening:     p.security.Unfinished,
		operation.NetworkChange: p.dualStack.Unfinished,
		operation.Readdress:     p.readdressService().Unfinished,
		operation.PeerPower:     p.powerManager().Unfinished,
		operation.ScaleDown:     p.scaleDowns,
		operation.KeyRotation:   p.api.SecretEncryption.Unfinished,
		operation.CARotation:    p.certs.Unfinished,
		operation.Poweroff:      p.poweroff.Unfinished,
	}
}

func (p *Peer) outdatedHosts(ctx context.Context, kind operation.Kind) ([]string, records.Version, error) {
	return p.artifacts.Upgrades.OutdatedHosts(ctx, kind, p.version)
}
