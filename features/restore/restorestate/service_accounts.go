package restorestate

import (
	"bytes"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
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

// readTokenSecret returns nil for a Secret of another type.
func (a *accessAmender) readTokenSecret(ctx context.Context, kv *mvccpb.KeyValue) (secret *corev1.Secret, _ error) {
	plain, err := a.keys.decrypt(ctx, kv)
	if err != nil || !bytes.Contains(plain, []byte(corev1.SecretTypeServiceAccountToken)) {
		return nil, err
	}
	decoded := &corev1.Secret{}
	if a.decode(ctx, corev1.Resource("secrets"), &mvccpb.KeyValue{Key: kv.Key, Value: plain}, decoded) != nil {
		return nil, errDamagedObject
	}
	if decoded.Type == corev1.SecretTypeServiceAccountToken {
		secret = decoded
	}
	return secret, nil
}

func (a *accessAmender) amendTokenSecret(ctx context.Context, kv *mvccpb.KeyValue, newUIDs map[string]types.UID) error {
	secret, err := a.readTokenSecret(ctx, kv)
	if err != nil || secret == nil || a.deletedNamespaces[secret.Namespace] {
		return err
	}
	var latest *corev1.Secret
	if current := getKey(a.replaced, string(kv.Key)); current != nil {
		latest, err = a.readTokenSecret(ctx, current) // After an error, it counts as deleted.
	}
	exists := latest != nil && latest.DeletionTimestamp == nil
	name, account := secret.Namespace+"/"+secret.Name, secret.Annotations[corev1.ServiceAccountNameKey]
	description := "Secret " + name + ": a token of the ServiceAccount " + account
	token := secret.Data[corev1.ServiceAccountTokenKey]
	switch uid, hasNewUID := newUIDs[secret.Namespace+"/"+account]; {
	case exists && (latest.UID != secret.UID || len(token) > 0 && !bytes.Equal(token, latest.Data[corev1.ServiceAccountTokenKey])):
		a.changes.Withheld = append(a.changes.Withheld, description+", which was replaced. The current one stays")
		latest.OwnerReferences = secret.OwnerReferences // Its owners may be newer than the snapshot.
		return a.keys.putObject(ctx, a.restored, string(kv.Key), latest)
	case hasNewUID:
		secret.Annotations[corev1.ServiceAccountUIDKey] = string(uid)
		delete(secret.Data, corev1.ServiceAccountTokenKey) // The controller issues a new one.
		return errors.Join(err, a.keys.putObject(ctx, a.restored, string(kv.Key), secret))
	case exists:
		return nil
	case a.usedSecrets[name]:
		a.changes.Needed = append(a.changes.Needed, description)
		return err
	}
	a.changes.Withheld = append(a.changes.Withheld, description)
	return errors.Join(err, deleteKey(a.restored, kv.Key))
}
