package peer

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// peerTokensPrefix and a token's ID form the key of its peerToken.
	peerTokensPrefix = "/tripod/peer-tokens/"
	peerTokenFormat  = 1
)

var errTokenUsed = errors.New("this peer token has already been used, and each peer needs its own: run `controld token --role peer` on a peer to create another")

// peerToken is the record of a peer token in a hardened cluster.
type peerToken struct {
	Format  int       `json:"format"`
	Secret  string    `json:"secret"`
	Expires time.Time `json:"expires"`
	// PlaceholderUID is the UID of a bootstrap token Secret that has the token's ID but not its secret. Deleting that
	// Secret revokes the token, as it does for a node token. Nobody can create another Secret with this UID.
	PlaceholderUID types.UID `json:"placeholderUID"`
	// SingleUse is false only for a token from 0.2.0.
	SingleUse bool `json:"singleUse,omitempty"`
	// UsedBy is the SHA-256 hash of the join nonce of the host that has used a single-use token.
	UsedBy string `json:"usedBy,omitempty"`
}

// validAt reports whether the token is neither expired nor revoked. The placeholder's data is not trusted.
func (t peerToken) validAt(now time.Time, placeholder *corev1.Secret) bool {
	return now.Before(t.Expires) && placeholder.UID == t.PlaceholderUID && placeholder.DeletionTimestamp == nil
}

// peerTokenStore keeps the peer tokens of a hardened cluster out of the Kubernetes API's reach.
type peerTokenStore struct{ store *secretstore.Store }

// get reads a token from the local store. If there is none, the revision is 0.
func (s peerTokenStore) get(id string) (token peerToken, version records.Version, err error) {
	version, err = s.store.Get(peerTokensPrefix+id, &token)
	if err == nil && token.Format > peerTokenFormat {
		err = fmt.Errorf("the peer token %s has format %d, and this controld knows formats up to %d: upgrade this peer", id, token.Format, peerTokenFormat)
	}
	return token, version, err
}

// add stores a token and its placeholder, and returns when it expires. It can be repeated after a failure.
func (s peerTokenStore) add(ctx context.Context, client kubernetes.Interface, token pki.Token, ttl time.Duration) (time.Time, error) {
	record := peerToken{Format: peerTokenFormat, Secret: token.Secret, Expires: expiryAfter(ttl), SingleUse: true}
	placeholder, err := ensureTokenSecret(ctx, client, token, map[string]string{
		"token-id": token.ID, "expiration": record.Expires.Format(time.RFC3339),
		"description": "placeholder of a join token for a peer, made by controld; delete it to revoke the token",
	})
	if err != nil {
		return time.Time{}, err
	}
	record.PlaceholderUID = placeholder.UID
	var stored peerToken
	err = retryTokenWrite(ctx, func(ctx context.Context) (err error) {
		stored, err = s.createIfAbsent(ctx, token.ID, record)
		return err
	})
	if err == nil && stored.Secret != token.Secret {
		err = duplicateIDError(token)
	}
	return stored.Expires, err
}

// createIfAbsent stores a record unless a valid token has its ID, and returns the record that has the ID afterwards.
func (s peerTokenStore) createIfAbsent(ctx context.Context, id string, record peerToken) (peerToken, error) {
	if err := s.deleteExpired(ctx); err != nil {
		return peerToken{}, err
	}
	existing, version, err := s.get(id)
	if err != nil || version.Revision != 0 && existing.PlaceholderUID == record.PlaceholderUID {
		return existing, err
	}
	_, err = s.store.Write(ctx, map[string]any{version.Key: record}, version)
	return record, err
}

func (s peerTokenStore) deleteExpired(ctx context.Context) error {
	all, _ := secretstore.List[peerToken](s.store, peerTokensPrefix) // An unreadable token must not prevent new ones.
	for version, token := range all {
		if time.Now().After(token.Expires) {
			if _, err := s.store.Write(ctx, map[string]any{version.Key: nil}, version); err != nil {
				return err
			}
		}
	}
	return nil
}

// authenticate reports whether a token is valid. The local store must be current.
func (s peerTokenStore) authenticate(ctx context.Context, client kubernetes.Interface, id, secret string) (bool, error) {
	token, version, err := s.get(id)
	if err != nil || version.Revision == 0 || subtle.ConstantTimeCompare([]byte(secret), []byte(token.Secret)) != 1 {
		return false, err
	}
	placeholder, err := client.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, tokenSecretPrefix+id, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil && token.validAt(time.Now(), placeholder), err
}

// use binds a single-use token to the host that has the nonce, or returns errTokenUsed if another host came first. A dry
// run binds nothing. The local store must be current.
func (s peerTokenStore) use(ctx context.Context, id, nonce string, dryRun bool) error {
	host := fmt.Sprintf("%x", sha256.Sum256([]byte(nonce)))
	return records.Retry(func() error {
		token, version, err := s.get(id)
		switch {
		case err != nil:
			return err
		case version.Revision == 0:
			return fmt.Errorf("the peer token %s has expired", id)
		case !token.SingleUse, token.UsedBy == host && nonce != "":
			return nil
		case token.UsedBy != "":
			return errTokenUsed
		case dryRun:
			return nil
		}
		token.UsedBy = host
		if _, err := s.store.Write(ctx, map[string]any{version.Key: token}, version); !errors.Is(err, records.ErrChanged) {
			return err
		}
		if err := s.store.Records.ReadIndex(ctx); err != nil {
			return err
		}
		return records.ErrChanged
	})
}

func duplicateIDError(token pki.Token) error {
	return fmt.Errorf("another token already has the ID %s: create a new token with `controld token generate`", token.ID)
}
