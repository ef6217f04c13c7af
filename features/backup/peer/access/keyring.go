package access

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/internal/records"
)

// keyring holds the cluster's keys and the destinations' passwords, as they were when it was loaded.
type keyring struct {
	records  records.Store
	identity age.Identity
	document seal.Contents
	stored   map[string]sitebackup.StoredPassword // by the marker's ID
}

func loadKeyring(p *feature.Peer) (k keyring, err error) {
	k.records = p.Records
	if k.identity, err = seal.PeerIdentity(p.PKI); err != nil {
		return k, err
	}
	r, err := p.Store.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil {
		return k, err
	}
	if len(r.Kvs) == 0 {
		return k, errors.New("the cluster has not stored its keys yet: see `controld status`")
	}
	if k.document, err = seal.Open(r.Kvs[0].Value, k.identity); err != nil {
		return k, err
	}
	k.stored, err = records.List[sitebackup.StoredPassword](p.Records, sitebackup.PasswordsPrefix)
	return k, err
}

// password returns the site password of a destination that an operator has initialized for this cluster.
func (k keyring) password(marker sitebackup.Marker) (sitebackup.Secret, error) {
	if stored, ok := k.stored[marker.ID]; ok {
		// A restore can bring back a record for CAs that were retired since. Only a CA's holder can seal for it, so the
		// marker's copy is authentic if it opens.
		for _, sealed := range [][]byte{stored.Sealed, marker.SealedPassword} {
			if password, err := catalog.UnsealPassword(sealed, k.identity); err == nil {
				return password, nil
			}
		}
	}
	return "", errors.New("this cluster does not have the password of the backup destination: run `controld backup init --recovery-key FILE`")
}

// adoptPassword returns the password of a marker that this cluster may not have seen yet. Whoever can write to the
// destination can seal a password of their own for the public recovery key, and would then read all later backups.
func (k keyring) adoptPassword(marker sitebackup.Marker, request sitebackup.InitRequest) (sitebackup.Secret, error) {
	if password, err := k.onSitePassword(marker); err == nil || request.RecoveryKey == "" {
		return password, err
	}
	authenticating, err := seal.AuthenticatingIdentity(string(request.RecoveryKey))
	if err != nil {
		return "", err
	}
	if password, err := catalog.UnsealPassword(marker.SealedPassword, authenticating); err == nil {
		return password, nil
	}
	decrypting, err := seal.ParseRecoveryKey(string(request.RecoveryKey))
	if err != nil {
		return "", err
	}
	password, err := catalog.UnsealPassword(marker.SealedPassword, decrypting)
	if err != nil || request.AllowUnauthenticated {
		return password, err
	}
	return "", fmt.Errorf("the password in %s is not authenticated: %w; whoever wrote it could read all later backups: "+
		"use an empty destination, or add --allow-unauthenticated if you trust this one", sitebackup.MarkerObject, seal.ErrPublicKeyOnly)
}

func (k keyring) recipientsHash() string {
	h := sha256.New()
	for _, g := range k.document.Authorities {
		fmt.Fprintln(h, g.ID())
	}
	fmt.Fprintln(h, k.document.Recovery)
	if k.document.RecoveryAuthenticates() { // 0.2.0 seals for the same keys without authentication.
		fmt.Fprintln(h, "authenticated")
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

func (k keyring) seal(password sitebackup.Secret) ([]byte, error) {
	to, err := k.document.Recipients()
	if err != nil {
		return nil, err
	}
	return catalog.SealPassword(password, to...)
}

// save stores a password unless its record is current, and returns it sealed for the current CAs and recovery keys.
func (k keyring) save(ctx context.Context, id string, password sitebackup.Secret) ([]byte, error) {
	hash := k.recipientsHash()
	if stored := k.stored[id]; stored.Recipients == hash {
		return stored.Sealed, nil
	}
	sealed, err := k.seal(password)
	if err != nil {
		return nil, err
	}
	return sealed, k.records.Write(ctx, map[string]any{sitebackup.PasswordsPrefix + id: sitebackup.StoredPassword{Sealed: sealed, Recipients: hash}})
}
