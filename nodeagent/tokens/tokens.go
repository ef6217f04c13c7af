// Package tokens requests and caches pod-bound ServiceAccount tokens.
package tokens

import (
	"context"
	"fmt"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
)

const (
	// A token is renewed after 80% of its lifetime or one day, whichever is first.
	renewAfterPercent = 80
	maxTokenAge       = 24 * time.Hour
	// backwardJumpTolerance is how far the clock may jump backward before tokens are renewed.
	backwardJumpTolerance = 30 * time.Second
)

type cacheKey struct {
	pod               types.UID
	audience          string
	expirationSeconds int64
}

type token struct {
	status          authenticationv1.TokenRequestStatus
	issued, expires time.Time // by this host's clock
}

// needsRenewal reports whether to renew the token. It allows for a jump of the cluster's clock: after a forward jump
// the token expires early, and after a backward jump the API rejects it as not yet valid.
func (t token) needsRenewal(now time.Time) bool {
	life := t.expires.Sub(t.issued)
	return now.After(t.issued.Add(life*renewAfterPercent/100)) || now.Sub(t.issued) > maxTokenAge || now.Before(t.issued.Add(-backwardJumpTolerance))
}

// Source caches the tokens of one node's pods. It is safe for concurrent use.
type Source struct {
	// Now is the clock for token ages. It must not be changed after first use.
	Now func() time.Time

	client kubernetes.Interface
	mu     sync.Mutex
	cache  map[cacheKey]token
}

// New returns a Source that requests tokens with the node's client.
func New(c kubernetes.Interface) *Source {
	return &Source{client: c, Now: time.Now, cache: map[cacheKey]token{}}
}

// Get returns a token for the pod's ServiceAccount. An empty audience means the API server's. seconds is the requested
// lifetime, and 0 means one hour. If renewal fails, Get returns the cached token until it expires.
func (t *Source) Get(ctx context.Context, pod *v1.Pod, audience string, seconds int64) (authenticationv1.TokenRequestStatus, error) {
	if seconds == 0 {
		seconds = 3600
	}
	k := cacheKey{pod.UID, audience, seconds}
	t.mu.Lock()
	cur, ok := t.cache[k]
	t.mu.Unlock()
	now := t.Now()
	if ok && !cur.needsRenewal(now) {
		return cur.status, nil
	}
	account := pod.Spec.ServiceAccountName
	if account == "" {
		account = "default"
	}
	req := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: &seconds,
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
	}}
	if audience != "" {
		req.Spec.Audiences = []string{audience}
	}
	r, err := t.client.CoreV1().ServiceAccounts(pod.Namespace).CreateToken(ctx, account, req, metav1.CreateOptions{})
	if err != nil {
		if ok && now.Before(cur.expires) {
			return cur.status, nil
		}
		return authenticationv1.TokenRequestStatus{}, fmt.Errorf("token of service account %s/%s: %w", pod.Namespace, account, err)
	}
	// Use the lifetime from the response, not its expiry time, because this host's clock may differ greatly from the
	// API server's.
	if r.Spec.ExpirationSeconds != nil {
		seconds = *r.Spec.ExpirationSeconds
	}
	n := token{status: r.Status, issued: now, expires: now.Add(time.Duration(seconds) * time.Second)}
	t.mu.Lock()
	t.cache[k] = n
	t.mu.Unlock()
	return n.status, nil
}

// Drop removes a pod's tokens from the cache.
func (t *Source) Drop(uid types.UID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.cache {
		if k.pod == uid {
			delete(t.cache, k)
		}
	}
}
