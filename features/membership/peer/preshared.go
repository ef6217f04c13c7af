package peer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// presharedTokensPrefix has one record for each pre-shared token that was ever registered, under the token's hash. The
// record outlives the token's Secret, so that a repeated `controld init` does not revive an expired or revoked token.
const presharedTokensPrefix = "/tripod/preshared-tokens/"

// Register makes a pre-shared token valid, unless it was registered before. The local store must be current.
func (i *TokenIssuer) Register(ctx context.Context, request membershipapi.PresharedTokenRequest) (changed bool, err error) {
	token, err := jointoken.ParsePreshared(request.Token)
	if err != nil {
		return false, err
	}
	key := fmt.Sprintf("%s%x", presharedTokensPrefix, sha256.Sum256([]byte(request.Token)))
	if record, err := i.Records.Get(key, nil); err != nil || record.Revision != 0 {
		return false, err
	}
	if err := membershipapi.CheckTokenTTL(request.TTL); err != nil {
		return false, err
	}
	client, err := i.auditedClient()
	if err != nil {
		return false, err
	}
	expires, _, err := i.store(ctx, client, token, membershipapi.TokenRequest{TTL: request.TTL})
	if err != nil {
		return false, err
	}
	return true, i.Records.Write(ctx, map[string]any{key: expires})
}

// lookupToken implements jointoken.DiscoveryHandler. It reads only this peer's memory, so that anonymous requests put no
// load on the cluster.
func (i *TokenIssuer) lookupToken(_ context.Context, id string) (pki.Token, error) {
	secrets := i.API.Server().Informers().Core().V1().Secrets()
	if !secrets.Informer().HasSynced() {
		return pki.Token{}, errors.New("the cache of Secrets has not synced yet")
	}
	secret, err := secrets.Lister().Secrets(metav1.NamespaceSystem).Get(tokenSecretPrefix + id)
	if apierrors.IsNotFound(err) || err == nil && !isValidToken(secret, time.Now()) {
		return pki.Token{}, nil
	}
	if err != nil {
		return pki.Token{}, err
	}
	value, err := i.tokenSecret(id, secret)
	if err != nil {
		return pki.Token{}, err
	}
	ca, err := i.PKI.Authority()
	if err != nil {
		return pki.Token{}, err
	}
	return pki.Token{ID: id, Secret: value, CAHash: pki.HashCA(ca.Cert)}, nil
}

// tokenSecret returns the secret of the token that a Secret holds or stands for, or "" if there is none.
func (i *TokenIssuer) tokenSecret(id string, secret *corev1.Secret) (string, error) {
	token, _, err := peerTokenStore{i.Secrets}.get(id)
	if err != nil || token.validAt(time.Now(), secret) {
		return token.Secret, err
	}
	return string(secret.Data["token-secret"]), nil
}

// isValidToken reports whether a Secret is a bootstrap token that has not expired. Tripod's tokens always have an expiry.
func isValidToken(secret *corev1.Secret, now time.Time) bool {
	expires, err := time.Parse(time.RFC3339, string(secret.Data["expiration"]))
	return err == nil && now.Before(expires) && secret.Type == corev1.SecretTypeBootstrapToken && secret.DeletionTimestamp == nil
}
