package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// writeSealed seals two generations of CAs. No cluster ever used them or the recovery key.
func writeSealed(_ context.Context, dir string) error {
	secret, public, err := seal.NewRecoveryKey()
	if err != nil {
		return err
	}
	first, err := pki.FirstGeneration(time.Now())
	if err != nil {
		return err
	}
	second, err := pki.NextGeneration([]pki.Generation{first}, time.Now())
	if err != nil {
		return err
	}
	cluster := peer.DefaultCluster()
	cluster.VIP = "192.0.2.10"
	document, err := seal.Seal(seal.Contents{Cluster: cluster, Authorities: []pki.Generation{second, first},
		Encryption: []byte("kind: EncryptionConfiguration"), Recovery: []string{public}})
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "document"), document, 0o600),
		os.WriteFile(filepath.Join(dir, "recovery-key"), []byte(secret), 0o600))
}

// describeSealed opens the document with the recovery key, and then with each generation's CAs as a peer does.
func describeSealed(_ context.Context, dir string, w io.Writer) error {
	document, err := os.ReadFile(filepath.Join(dir, "document"))
	if err != nil {
		return err
	}
	secret, err := os.ReadFile(filepath.Join(dir, "recovery-key"))
	if err != nil {
		return err
	}
	key, err := seal.ParseRecoveryKey(string(secret))
	if err != nil {
		return err
	}
	c, err := seal.Open(document, key)
	if err != nil {
		return err
	}
	printLine(w, "Services %s, pods %s, node ports %s, virtual IP %s", c.Cluster.ServiceCIDR, c.Cluster.ClusterCIDR, c.Cluster.NodePortRange, c.Cluster.VIP)
	printLine(w, "encryption %q, recovery keys %v", c.Encryption, c.Recovery)
	for _, g := range c.Authorities {
		if _, err := seal.Open(document, seal.ClusterIdentity(&g.Bundle)); err != nil {
			return err
		}
		b := g.Bundle
		keys := slices.Concat(b.CA.Cert, b.CA.Key, b.PeerCA.Cert, b.PeerCA.Key, b.EtcdCA.Cert, b.EtcdCA.Key, b.FrontProxyCA.Cert, b.FrontProxyCA.Key, b.SAKey, b.SAPub)
		printLine(w, "generation %d, made at %d, certificates and keys %x", g.Number, g.Made.Unix(), sha256.Sum256(keys))
	}
	return nil
}
