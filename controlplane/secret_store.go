package controlplane

import (
	"github.com/tripod-cluster/tripod/controlplane/internal/security/secretstore"
	"github.com/tripod-cluster/tripod/internal/records"
)

// newSecretStore returns the store of a hardened cluster's peer tokens and application records.
func (p *Peer) newSecretStore(keyring secretstore.Keyring) *secretstore.Store {
	return &secretstore.Store{Records: records.Store{Local: p.store, Proposer: p.writes}, Keyring: keyring, Active: p.security.Active}
}
