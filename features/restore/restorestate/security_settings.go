package restorestate

import (
	"context"
	"encoding/json"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/store"
)

// EncryptProtectedValues encrypts what a hardened cluster encrypts, in the snapshot of one that was not hardened. The
// restored cluster would do that too, but only after the values have reached its disks.
func (k Keyring) EncryptProtectedValues(ctx context.Context, s *store.Store) error {
	var errs []error
	for _, prefix := range security.EncryptedPrefixes {
		errs = append(errs, forEachKey(s, prefix, func(kv *mvccpb.KeyValue) error {
			if isEncrypted(kv) {
				return nil
			}
			return k.put(ctx, s, kv, kv.Value)
		}))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return s.Rebase(0, true) // The history has the unencrypted values.
}

// KeepSiteSettings replaces the site's settings in restored with a peer's copy, and returns true, if that is newer.
func KeepSiteSettings(ctx context.Context, restored *store.Store, own siteconfig.Record, keys Keyring) (bool, error) {
	if kv := getKey(restored, siteconfig.RecordKey); kv != nil {
		plain, err := keys.decrypt(ctx, kv)
		if err != nil {
			return false, err
		}
		var old siteconfig.Record
		if json.Unmarshal(plain, &old) == nil && old.Generation >= own.Generation {
			return false, nil
		}
	}
	plain, err := json.Marshal(own)
	if err != nil {
		return false, err
	}
	return true, keys.put(ctx, restored, &mvccpb.KeyValue{Key: []byte(siteconfig.RecordKey)}, plain)
}
