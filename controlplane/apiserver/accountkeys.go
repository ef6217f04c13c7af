package apiserver

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"gopkg.in/go-jose/go-jose.v2/jwt"
	"k8s.io/client-go/util/keyutil"
	"k8s.io/kubernetes/pkg/serviceaccount"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// keyReloadInterval is the maximum age of the cached key files. Upstream reads them only once.
const keyReloadInterval = 5 * time.Second

// AccountKeys signs and verifies ServiceAccount tokens with the keys in a peer's PKI directory. It reloads them while
// the server runs.
type AccountKeys struct {
	dir    pki.Dir
	issuer string

	mu                           sync.Mutex
	lastReloadCheck              time.Time
	publicKeysPEM, signingKeyPEM []byte // the file contents at the last load
	verificationKeys             serviceaccount.PublicKeysGetter
	tokenGenerator               serviceaccount.TokenGenerator
	listeners                    []serviceaccount.Listener
}

// NewAccountKeys loads the keys in dir. Tokens are signed with the given issuer.
func NewAccountKeys(dir pki.Dir, issuer string) (*AccountKeys, error) {
	k := &AccountKeys{dir: dir, issuer: issuer}
	_, err := k.load()
	return k, err
}

// load reads the key files and reports whether they changed. After an error, the previous keys stay in use.
func (k *AccountKeys) load() (changed bool, err error) {
	pub, err := os.ReadFile(k.dir.SAPub())
	if err != nil {
		return false, fmt.Errorf("read ServiceAccount keys: %w", err)
	}
	key, err := os.ReadFile(k.dir.SAKey())
	if err != nil {
		return false, fmt.Errorf("read ServiceAccount key: %w", err)
	}
	if bytes.Equal(pub, k.publicKeysPEM) && bytes.Equal(key, k.signingKeyPEM) {
		return false, nil
	}
	public, err := keyutil.ParsePublicKeysPEM(pub)
	if err != nil {
		return false, fmt.Errorf("ServiceAccount keys %s: %w", k.dir.SAPub(), err)
	}
	verify, err := serviceaccount.StaticPublicKeysGetter(public)
	if err != nil {
		return false, fmt.Errorf("ServiceAccount keys %s: %w", k.dir.SAPub(), err)
	}
	private, err := pki.ParseKey(key)
	if err != nil {
		return false, fmt.Errorf("ServiceAccount key %s: %w", k.dir.SAKey(), err)
	}
	sign, err := serviceaccount.JWTTokenGenerator(k.issuer, private)
	if err != nil {
		return false, fmt.Errorf("create the ServiceAccount token generator: %w", err)
	}
	k.publicKeysPEM, k.signingKeyPEM, k.verificationKeys, k.tokenGenerator = pub, key, verify, sign
	return true, nil
}

func (k *AccountKeys) current() (serviceaccount.PublicKeysGetter, serviceaccount.TokenGenerator) {
	k.mu.Lock()
	var notify []serviceaccount.Listener
	if time.Since(k.lastReloadCheck) > keyReloadInterval {
		k.lastReloadCheck = time.Now()
		changed, err := k.load()
		if err != nil {
			slog.Error("cannot reload the ServiceAccount keys; keeping the previous keys", "error", err)
		}
		if changed {
			notify = slices.Clone(k.listeners)
		}
	}
	verify, sign := k.verificationKeys, k.tokenGenerator
	k.mu.Unlock()
	for _, l := range notify {
		l.Enqueue() // calls back for the keys immediately, so mu must not be held
	}
	return verify, sign
}

// GenerateToken implements serviceaccount.TokenGenerator.
func (k *AccountKeys) GenerateToken(ctx context.Context, claims *jwt.Claims, private any) (string, error) {
	_, sign := k.current()
	return sign.GenerateToken(ctx, claims, private)
}

// AddListener implements serviceaccount.PublicKeysGetter.
func (k *AccountKeys) AddListener(l serviceaccount.Listener) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.listeners = append(k.listeners, l)
}

// GetCacheAgeMaxSeconds implements serviceaccount.PublicKeysGetter. Package pki waits at least this long before it
// signs with a new key.
func (k *AccountKeys) GetCacheAgeMaxSeconds() int {
	verify, _ := k.current()
	return verify.GetCacheAgeMaxSeconds()
}

// GetPublicKeys implements serviceaccount.PublicKeysGetter.
func (k *AccountKeys) GetPublicKeys(ctx context.Context, id string) []serviceaccount.PublicKey {
	verify, _ := k.current()
	return verify.GetPublicKeys(ctx, id)
}
