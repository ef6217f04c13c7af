package controlplane

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/controlplane/internal/security/encryption"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func (p *Peer) newKeyring() *encryption.Keyring {
	return &encryption.Keyring{Store: p.store, Proposer: p.writes, PKI: p.pkiDir(), Required: func() bool { return p.security.Active().Hardened() }}
}

func (p *Peer) newEncryptionManager(keyring *encryption.Keyring) *encryption.Manager {
	return &encryption.Manager{Keyring: keyring, ChangeDocument: p.certs.Rotator.Change, Leading: p.node.IsLeader, Operations: p.operations, OperatorConfig: p.cfg.EncryptionConfig, Quota: p.space.Quota, Log: p.log}
}

func (p *Peer) encryptionRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peer.EncryptionRoute, func(context.Context, hostapi.None) (peer.SecretEncryption, error) {
			return p.api.SecretEncryption.Status(), nil
		}),
		hostapi.Handle(peer.RotateEncryptionKeyRoute, func(ctx context.Context, _ hostapi.None) (bool, error) {
			return p.api.SecretEncryption.Rotate(ctx)
		}),
	}
}

// encryptionStatus combines the operator's encryptionConfig and the cluster's own key for `controld status`.
func (p *Peer) encryptionStatus() *peer.EncryptionStatus {
	if p.api.Server() == nil { // the store may not have caught up yet
		return nil
	}
	configured, own := p.api.Encryption(), p.api.SecretEncryption.Status()
	if len(own.Keys) == 0 && own.Problem == "" {
		return configured
	}
	status, subject := configured, "secrets that encryptionConfig leaves unencrypted"
	if configured == nil {
		status, subject = &peer.EncryptionStatus{}, "secrets"
	}
	status.Problem = cmp.Or(status.Problem, own.Problem)
	if len(own.Keys) > 0 {
		rule := subject + ": written with aesgcm " + own.Keys[0].Name + " (the cluster's key)"
		if own.Pending > 0 {
			rule += fmt.Sprintf(", %d left to rewrite", own.Pending)
		}
		status.Rules = append(status.Rules, rule)
	}
	return status
}
