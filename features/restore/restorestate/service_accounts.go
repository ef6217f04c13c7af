package restorestate

import (
	"bytes"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
)

func newUID() types.UID { return uuid.NewUUID() }

// amendServiceAccounts keeps the tokens invalid that were revoked by the deletion of their ServiceAccount or Secret. A
// token names the UID of its ServiceAccount, so a deleted one can return with another UID, and pods get new tokens.
func (a *accessAmender) amendServiceAccounts(ctx context.Context) error {
	resource, newUIDs := corev1.Resource("serviceaccounts"), map[string]types.UID{}
	accountErr := forEachObject(ctx, a.storageCodec, a.restored, resource, func(kv *mvccpb.KeyValue, account *corev1.ServiceAccount) error {
		latest := &corev1.ServiceAccount{}
		if !a.get(ctx, a.replaced, resource, string(kv.Key), latest) {
			latest.UID = newUID()
		}
		if latest.UID == account.UID || a.deletedNamespaces[account.Namespace] {
			return nil
		}
		name := account.Namespace + "/" + account.Name
		account.UID, newUIDs[name] = latest.UID, latest.UID
		a.changes.Withheld = append(a.changes.Withheld, "ServiceAccount "+name+": its tokens from before it was deleted")
		return a.putObject(ctx, a.restored, resource, kv, account)
	})
	return errors.Join(accountErr, forEachKey(a.restored, "/registry/secrets/", func(kv *mvccpb.KeyValue) error {
		return a.amendTokenSecret(ctx, kv, newUIDs)
	}))
}

func (a *accessAmender) amendTokenSecret(ctx context.Context, kv *mvccpb.KeyValue, newUIDs map[string]types.UID) error {
	plain, err := a.keys.decrypt(ctx, kv)
	if err != nil || !bytes.Contains(plain, []byte(corev1.SecretTypeServiceAccountToken)) {
		return err
	}
	secret := &corev1.Secret{}
	if a.decode(ctx, corev1.Resource("secrets"), &mvccpb.KeyValue{Key: kv.Key, Value: plain}, secret) != nil {
		return errDamagedObject
	}
	if secret.Type != corev1.SecretTypeServiceAccountToken {
		return nil
	}
	account := secret.Annotations[corev1.ServiceAccountNameKey]
	if uid, changed := newUIDs[secret.Namespace+"/"+account]; changed {
		secret.Annotations[corev1.ServiceAccountUIDKey] = string(uid)
		delete(secret.Data, corev1.ServiceAccountTokenKey) // The controller issues a new one.
		return a.keys.putObject(ctx, a.restored, string(kv.Key), secret)
	}
	if hasKey(a.replaced, string(kv.Key)) || a.deletedNamespaces[secret.Namespace] {
		return nil
	}
	description := "Secret " + secret.Namespace + "/" + secret.Name + ": a token of the ServiceAccount " + account
	if a.restoredAccounts[serviceaccount.MakeUsername(secret.Namespace, account)] {
		a.changes.Needed = append(a.changes.Needed, description)
		return nil
	}
	a.changes.Withheld = append(a.changes.Withheld, description)
	return deleteKey(a.restored, kv.Key)
}
