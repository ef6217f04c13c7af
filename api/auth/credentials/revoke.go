package credentials

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// CheckRevocable returns an error if the certificates of a user cannot be revoked.
func (l Ledger) CheckRevocable(user string) error {
	switch {
	case user == "":
		return errors.New("the user name is empty: `controld kubeconfig list` shows the names")
	case IsReserved(user):
		return fmt.Errorf("the user name %s is %w, which cannot be revoked: rotate and retire the CAs instead", user, ErrReserved)
	case user != AdminUser:
		return nil
	}
	if hardened, err := isHardened(l.Records); hardened || err != nil {
		return err
	}
	return errors.New("this cluster is not hardened, so its admin certificates are in system:masters and cannot be revoked: run `controld harden` first")
}

// Revoke rejects all existing certificates of a user. For AdminUser, it also starts a new admin series. The local
// replica has the change when it returns. It succeeds in a full store, which the user may have filled.
func (l Ledger) Revoke(ctx context.Context, user string) error {
	if err := l.CheckRevocable(user); err != nil {
		return err
	}
	values := map[string]any{RevocationsPrefix + user: Revocation{Format: format, Series: rand.Text(), Time: time.Now().UTC().Truncate(time.Second)}}
	if user == AdminUser {
		values[admincredential.Key] = admincredential.Series{ID: rand.Text()}
	}
	if err := l.Records.Write(store.AsEssential(ctx), values); err != nil {
		return err
	}
	if l.OnRevoke != nil {
		l.OnRevoke(user)
	}
	return l.Records.ReadIndex(ctx)
}

// WasRevoked reports whether a user's certificates were ever revoked. It reads the local replica.
func (l Ledger) WasRevoked(user string) (bool, error) {
	version, err := l.Records.Get(RevocationsPrefix+user, nil)
	return version.Revision != 0, err
}

// Revocations returns the latest revocation of each user from the local replica.
func Revocations(s records.Store) (map[string]Revocation, error) {
	return records.List[Revocation](s, RevocationsPrefix)
}
