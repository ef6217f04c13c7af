package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/controlplane/hostidentity"
	"github.com/tripod-cluster/tripod/features/security/peer/certs"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// refuseClone returns an error if this host is a clone of a peer, and otherwise records its machine ID.
func refuseClone(ctx context.Context, cfg peer.Config, id peer.Identity, log *slog.Logger) error {
	stateDir, machineID := cfg.StateDir, preflight.MachineID("")
	if hostidentity.LacksAddress(id) {
		// A missing certificate is not an error here, because the start issues it again.
		_, client, err := certs.Host{PKI: pki.Dir(filepath.Join(stateDir, "pki"))}.PeerTLS()
		if err == nil && hostidentity.OriginalAnswers(ctx, id, cfg.PeerPort, client) {
			if err := hostidentity.MarkClone(stateDir); err != nil {
				return fmt.Errorf("record that this host is a clone of the peer %s: %w", id.Name, err)
			}
		}
	}
	if err := (health.Report{hostidentity.Check(stateDir, id, machineID)}).Err(); err != nil {
		return err
	}
	if err := hostidentity.Record(stateDir, id, machineID); err != nil {
		log.Warn("cannot record the machine ID, so a clone of this host may go undetected", "error", err)
	}
	return nil
}

// answersAt reports whether a server with this peer's Raft ID listens at an address.
func (p *Peer) answersAt(ctx context.Context, address string) bool {
	_, client, err := p.hostCerts().PeerTLS()
	return err == nil && hostidentity.OriginalAnswers(ctx, peer.Identity{ID: p.local.Identity.ID, Address: address}, p.local.Config.PeerPort, client)
}
