// Package snapshotkeys finds the keys for the encrypted values of a snapshot, and verifies snapshots with them.
package snapshotkeys

import (
	"context"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Decrypter returns a function that decrypts the values of a snapshot with every available key: those of this
// host, and those in the snapshot's sealed document if the recovery key or this host's CAs open it. document and recovery
// may be nil. KMS plugins are used until ctx ends.
func Decrypter(ctx context.Context, cfg peer.Config, document []byte, recovery age.Identity) func(key string, stored []byte) ([]byte, error) {
	// A missing source of keys matters only if a value needs it, and decrypting that value then fails.
	dir := pki.Dir(filepath.Join(cfg.StateDir, "pki"))
	local, _ := seal.OpenLocalCopy(dir)
	configured, _ := inputlimit.File.ReadFile(cfg.EncryptionConfig)
	var sealed seal.Contents
	if recovery != nil {
		sealed, _ = seal.Open(document, recovery)
	} else if identity, err := seal.PeerIdentity(dir); err == nil {
		sealed, _ = seal.Open(document, identity)
	}
	clusterKeys := slices.Concat(sealed.SecretKeys, local.SecretKeys)
	var readers []func(context.Context, string, []byte) ([]byte, error)
	for _, config := range [][]byte{configured, sealed.Encryption} {
		if read, err := apiserver.PlaintextReader(ctx, config); err == nil {
			readers = append(readers, read)
		}
	}
	return func(key string, stored []byte) (plain []byte, err error) {
		if seal.SecretKeyName(stored) != "" {
			return clusterKeys.Decrypt(key, stored)
		}
		err = snapshot.ErrNoEncryptionKeys
		for _, read := range readers {
			if plain, err = read(ctx, key, stored); err == nil {
				break
			}
		}
		return plain, err
	}
}
