package snapshotkeys

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Verify reads a whole snapshot file and reports its contents. It decrypts with the recovery key, or with this
// host's keys if recovery is nil.
func Verify(ctx context.Context, cfg peer.Config, path string, o etcddb.Options, recovery age.Identity) (snapshot.Report, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stops the KMS plugin clients
	// Like a restore, use the cluster's keys in the snapshot, or this peer's if the sealed document does not open.
	local, _ := seal.OpenLocalCopy(pki.Dir(filepath.Join(cfg.StateDir, "pki"))) // only hardened peers have a copy
	clusterKeys := local.SecretKeys
	checks := snapshot.Checks{Document: seal.Key, Open: func(b []byte) (snapshot.Document, snapshot.Decrypt) {
		document, keys, decrypt := openSealedDocument(ctx, cfg, b, recovery)
		if document.Opened {
			clusterKeys = keys
		}
		return document, decrypt
	}}
	if cfg.EncryptionConfig != "" {
		config, err := inputlimit.File.ReadFile(cfg.EncryptionConfig)
		if err == nil {
			checks.Decrypt, err = newValueDecrypter(ctx, config)
		}
		if err != nil {
			checks.Decrypt = func(context.Context, string, []byte) error { return fmt.Errorf("encryption configuration: %w", err) }
		}
	}
	configured := checks.Decrypt
	checks.Decrypt = func(ctx context.Context, key string, value []byte) error {
		switch {
		case seal.SecretKeyName(value) != "":
			_, err := clusterKeys.Decrypt(key, value)
			return err
		case configured == nil:
			return snapshot.ErrNoEncryptionKeys
		}
		return configured(ctx, key, value)
	}
	checks.VersionKey, checks.CheckVersion = clusterversion.Key, clusterversion.CheckValue
	return snapshot.Verify(ctx, path, o, checks)
}

func newValueDecrypter(ctx context.Context, config []byte) (snapshot.Decrypt, error) {
	d, err := apiserver.Decrypter(ctx, config)
	return snapshot.Decrypt(d), err
}

// openSealedDocument describes a snapshot's sealed document. It also returns the cluster's keys in it, and a function
// that decrypts objects with the operator's keys in it.
func openSealedDocument(ctx context.Context, cfg peer.Config, b []byte, recovery age.Identity) (snapshot.Document, seal.SecretKeys, snapshot.Decrypt) {
	id, err := recovery, error(nil)
	if id == nil {
		id, err = seal.PeerIdentity(pki.Dir(filepath.Join(cfg.StateDir, "pki")))
	}
	var c seal.Contents
	if err == nil {
		c, err = seal.Open(b, id)
	}
	switch {
	case errors.Is(err, seal.ErrNoKey) && recovery != nil:
		return snapshot.Document{Error: "this recovery key cannot decrypt it"}, nil, nil
	case errors.Is(err, seal.ErrNoKey), errors.Is(err, fs.ErrNotExist):
		return snapshot.Document{Error: "this host's CAs cannot decrypt it: use --recovery-key"}, nil, nil
	case err != nil:
		return snapshot.Document{Error: err.Error()}, nil, nil
	}
	d := snapshot.Document{Opened: true, Recovery: c.Recovery, Authorities: len(c.Authorities), Encryption: len(c.Encryption) > 0 || len(c.SecretKeys) > 0}
	if len(c.Encryption) == 0 {
		return d, c.SecretKeys, nil
	}
	read, err := newValueDecrypter(ctx, c.Encryption)
	if err != nil {
		d.Error = "its encryption keys cannot be used: " + err.Error()
	}
	return d, c.SecretKeys, read
}
