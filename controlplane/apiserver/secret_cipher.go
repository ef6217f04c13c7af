package apiserver

import (
	"bytes"
	"context"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
)

// SecretCipher encrypts Secrets with keys that the cluster manages. It applies to every Secret that
// Options.EncryptionConfig would store unencrypted.
type SecretCipher interface {
	// Encrypt returns the value to store. That is plain itself if the cluster does not encrypt Secrets.
	Encrypt(storeKey string, plain []byte) ([]byte, error)
	// Recognizes reports whether a stored value has the format of this cipher.
	Recognizes(stored []byte) bool
	// Decrypt reverses Encrypt. It must keep each key that it has used, because Secrets are not cached in decrypted form.
	Decrypt(storeKey string, stored []byte) ([]byte, error)
}

// withSecretCipher adds cipher, which may be nil, to the storage of Secrets.
func withSecretCipher(next generic.RESTOptionsGetter, cipher SecretCipher) generic.RESTOptionsGetter {
	if cipher == nil {
		return next
	}
	return secretOptionsGetter{next, cipher}
}

type secretOptionsGetter struct {
	next   generic.RESTOptionsGetter
	cipher SecretCipher
}

func (g secretOptionsGetter) GetRESTOptions(r schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	o, err := g.next.GetRESTOptions(r, example)
	if err != nil || r != (schema.GroupResource{Resource: "secrets"}) {
		return o, err
	}
	config := *o.StorageConfig
	if config.Transformer == nil {
		config.Transformer = identity.NewEncryptCheckTransformer()
	}
	config.Transformer = secretTransformer{configured: config.Transformer, cipher: g.cipher}
	o.StorageConfig = &config
	return o, nil
}

// secretTransformer prefers the operator's EncryptionConfiguration, which can change at any time, to the cluster's
// keys. It reads the values of both.
type secretTransformer struct {
	configured value.Transformer
	cipher     SecretCipher
}

func isEncrypted(stored []byte) bool { return bytes.HasPrefix(stored, []byte("k8s:enc:")) }

// HasPermanentKey implements objects.PermanentKeys.
func (t secretTransformer) HasPermanentKey(stored []byte) bool { return t.cipher.Recognizes(stored) }

func (t secretTransformer) TransformToStorage(ctx context.Context, plain []byte, key value.Context) ([]byte, error) {
	stored, err := t.configured.TransformToStorage(ctx, plain, key)
	if err != nil || isEncrypted(stored) {
		return stored, err
	}
	return t.cipher.Encrypt(string(key.AuthenticatedData()), plain)
}

func (t secretTransformer) TransformFromStorage(ctx context.Context, stored []byte, key value.Context) (plain []byte, stale bool, err error) {
	if !t.cipher.Recognizes(stored) {
		return t.configured.TransformFromStorage(ctx, stored, key)
	}
	if plain, err = t.cipher.Decrypt(string(key.AuthenticatedData()), stored); err != nil {
		return nil, false, err
	}
	// An update that changes nothing is written only if the value is stale. Operators rely on such updates to move
	// Secrets to their own key. Upstream reveals its current provider only through its output.
	probe, err := t.configured.TransformToStorage(ctx, []byte{0}, key)
	return plain, err == nil && isEncrypted(probe), nil
}
