// Package clientcert caches which user a client certificate stands for. Upstream verifies the chain for each request,
// against the front proxy's CA and then the clients' CA, which takes a quarter of the CPU time of a small write.
//
// A result is dropped as soon as the trusted CAs change, or the certificate, an intermediate or a CA expires. Revocations
// must be checked outside the cache, and Connections finds the connections that they affect.
package clientcert

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	certutil "k8s.io/client-go/util/cert"
)

// TTL is the longest that a result is kept. It removes clients that have left. It also makes each active client appear
// in upstream's histogram of certificate expiry within the five minutes that the usual alerts look at.
const TTL = 4 * time.Minute

// UserHeader is by which a front proxy names the user that it speaks for.
const UserHeader = "X-Remote-User"

// CASource provides the CAs that the wrapped authenticator trusts. It notifies its listeners after each change.
type CASource interface {
	dynamiccertificates.Notifier
	CurrentCABundleContent() []byte
}

// New returns an authenticator that caches the users whom next has identified by their certificate. It does not cache
// refusals. Call it before cas starts to reload.
func New(next authenticator.Request, cas CASource) authenticator.Request {
	c := &cache{next: next, source: cas}
	cas.AddListener(c)
	c.Enqueue()
	return c
}

type cache struct {
	next   authenticator.Request
	source CASource

	mu         sync.RWMutex
	cas        []*x509.Certificate
	generation int // counts the changes of the CAs
	known      map[chainHash]verdict
	swept      time.Time
}

// chainHash covers all certificates that a client has presented.
type chainHash [sha256.Size]byte

type verdict struct {
	response    *authenticator.Response // shared by requests: nobody changes it
	from, until time.Time               // by the wall clock, like the validity of a certificate
}

func (v verdict) validAt(now time.Time) bool { return !now.Before(v.from) && now.Before(v.until) }

// Enqueue implements dynamiccertificates.Listener. It empties the cache.
func (c *cache) Enqueue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cas, _ = certutil.ParseCertsPEM(c.source.CurrentCABundleContent()) // The source has validated the bundle.
	c.known = map[chainHash]verdict{}
	c.generation++
}

// AuthenticateRequest implements authenticator.Request.
func (c *cache) AuthenticateRequest(req *http.Request) (*authenticator.Response, bool, error) {
	if req.TLS == nil || len(req.TLS.PeerCertificates) == 0 || req.Header.Get(UserHeader) != "" {
		return c.next.AuthenticateRequest(req)
	}
	chain, now := req.TLS.PeerCertificates, time.Now().Round(0)
	key := hashChain(chain)
	c.mu.RLock()
	v, generation := c.known[key], c.generation
	c.mu.RUnlock()
	if v.validAt(now) {
		return v.response, true, nil
	}
	r, ok, err := c.next.AuthenticateRequest(req)
	if ok && err == nil && isOf(chain[0], r.User) {
		c.keep(chain, r, now, generation)
	}
	return r, ok, err
}

func hashChain(chain []*x509.Certificate) (sum chainHash) {
	hash := sha256.New()
	for _, cert := range chain {
		hash.Write(cert.Raw)
	}
	hash.Sum(sum[:0])
	return sum
}

// isOf says whether it was by this certificate that the user was known, and not by a token sent beside it.
func isOf(cert *x509.Certificate, u user.Info) bool {
	sum := sha256.Sum256(cert.Raw)
	return slices.Equal(u.GetExtra()[user.CredentialIDKey], []string{"X509SHA256=" + hex.EncodeToString(sum[:])})
}

// keep stores a result, unless the CAs have changed since its verification began.
func (c *cache) keep(chain []*x509.Certificate, r *authenticator.Response, now time.Time, generation int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if generation != c.generation {
		return
	}
	until := now.Add(TTL)
	for _, cert := range slices.Concat(chain, c.cas) {
		// A certificate that has already expired was not needed for the verification.
		if !cert.NotAfter.Before(now) && cert.NotAfter.Before(until) {
			until = cert.NotAfter
		}
	}
	if now.Sub(c.swept).Abs() > TTL {
		maps.DeleteFunc(c.known, func(_ chainHash, v verdict) bool { return !v.validAt(now) })
		c.swept = now
	}
	c.known[hashChain(chain)] = verdict{r, now, until}
}
