package encryption

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

var errNoKey = errors.New("the cluster has no key to encrypt Secrets with yet: if this lasts, see `journalctl -u controld`")

// Keyring encrypts and decrypts values with the keys in the local store's sealed document. It is also the
// store.Proposer through which encrypted values must be written. It is safe for concurrent use.
type Keyring struct {
	store.Proposer
	Store *store.Store
	PKI   pki.Dir
	// Required reports whether the cluster is hardened. Encrypt then fails while there is no key.
	Required func() bool

	mu     sync.Mutex
	cached keySet
	// seen holds all keys that this process has loaded, because a slow watch can hold values that were compacted.
	seen seal.SecretKeys
}

// keySet holds the keys in one revision of the sealed document. The revision is 0 if there is no document.
type keySet struct {
	revision int64
	sealed   []byte
	keys     seal.SecretKeys
}

// load returns the current keys. The revision is valid even if the document cannot be decrypted.
func (k *Keyring) load() (keySet, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	found, err := k.Store.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil || len(found.Kvs) == 0 {
		return keySet{}, err
	}
	kv := found.Kvs[0]
	if kv.ModRevision == k.cached.revision {
		return k.cached, nil
	}
	document, err := seal.OpenAsPeer(k.PKI, kv.Value)
	if err != nil {
		return keySet{revision: kv.ModRevision}, fmt.Errorf("read the encryption keys: %w", err)
	}
	k.cached = keySet{revision: kv.ModRevision, sealed: kv.Value, keys: document.SecretKeys}
	for _, key := range document.SecretKeys {
		if !k.seen.Has(key.Name) {
			k.seen = append(slices.Clip(k.seen), key)
		}
	}
	return k.cached, nil
}

func (k *Keyring) seenKeys() seal.SecretKeys {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.seen
}

// needsKey reports whether storing a value unencrypted is forbidden.
func (k *Keyring) needsKey() bool { return k.Required() || len(k.seenKeys()) > 0 }

// loadForWrite is like load, but a cluster that does not encrypt does not depend on its sealed document.
func (k *Keyring) loadForWrite() (keySet, error) {
	set, err := k.load()
	switch {
	case len(set.keys) > 0, !k.needsKey():
		return set, nil
	case err != nil:
		return set, err
	}
	return set, errNoKey
}

// Encrypt encrypts a value with the current key. It returns plain itself in a cluster that is not hardened.
func (k *Keyring) Encrypt(storeKey string, plain []byte) ([]byte, error) {
	set, err := k.loadForWrite()
	if err != nil {
		return nil, err
	}
	if len(set.keys) == 0 {
		return plain, nil
	}
	return set.keys[0].Encrypt(storeKey, plain)
}

// Recognizes reports whether one of the cluster's keys encrypted a stored value.
func (k *Keyring) Recognizes(stored []byte) bool { return seal.SecretKeyName(stored) != "" }

// Decrypt reverses Encrypt. It returns a value that it does not recognize unchanged.
func (k *Keyring) Decrypt(storeKey string, stored []byte) ([]byte, error) {
	name := seal.SecretKeyName(stored)
	if name == "" {
		return stored, nil
	}
	if !k.seenKeys().Has(name) {
		if _, err := k.load(); err != nil {
			return nil, err
		}
	}
	return k.seenKeys().Decrypt(storeKey, stored)
}
