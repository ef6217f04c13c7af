// Package gateway serves the repositories of a backup destination with version 2 of restic's REST protocol, and limits
// what each client may do. See https://restic.readthedocs.io/en/stable/REST_backend.html.
//
// restic's locks stay in the memory of the handler or grant that received them. A killed job therefore leaves no lock,
// and a full destination can be pruned. The caller must keep pruning apart from other uses of a repository.
package gateway

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"golang.org/x/time/rate"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Gateway serves one destination. It is safe for concurrent use.
type Gateway struct {
	store sitebackup.ObjectStore
	*shared
}

// shared is what the gateways of successive destinations have in common.
type shared struct {
	limiter *rate.Limiter
	// initializing makes the check for a repository's config atomic with the write that depends on it.
	initializing sync.Mutex

	mu     sync.Mutex
	grants []*grant
}

// grant is a node's access to a repository.
type grant struct {
	*repository
	node     string
	ctx      context.Context // It ends when the grant is revoked.
	requests sync.WaitGroup
}

// New returns a gateway with a limit as for SetLimit.
func New(s sitebackup.ObjectStore, bytesPerSecond int64) *Gateway {
	return &Gateway{store: s, shared: &shared{limiter: rate.NewLimiter(limitAndBurst(bytesPerSecond))}}
}

// For returns a gateway to another destination. It shares the limit and the Route of g.
func (g *Gateway) For(s sitebackup.ObjectStore) *Gateway { return &Gateway{store: s, shared: g.shared} }

// SetLimit sets the limit that all uploads and downloads share, also the running ones. 0 means no limit.
func (g *Gateway) SetLimit(bytesPerSecond int64) {
	if limit, burst := limitAndBurst(bytesPerSecond); limit != g.limiter.Limit() {
		g.limiter.SetLimit(limit)
		g.limiter.SetBurst(burst)
	}
}

// Throttle returns a reader that shares the limit.
func (g *Gateway) Throttle(ctx context.Context, r io.Reader) io.Reader {
	return throttledReader{ctx, r, g.limiter}
}

func limitAndBurst(bytesPerSecond int64) (rate.Limit, int) {
	if bytesPerSecond <= 0 {
		return rate.Inf, chunkBytes
	}
	return rate.Limit(bytesPerSecond), max(chunkBytes, int(bytesPerSecond/10))
}

// Handler serves one repository at "/", without authentication.
func (g *Gateway) Handler(repository string, a sitebackup.Access) http.Handler {
	served := g.newRepository(repository, a)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		served.serve(r.Context(), w, r, strings.TrimPrefix(r.URL.Path, "/"))
	})
}

// Grant lets a node use a repository through Route. Of overlapping grants, the newest with the most access applies.
// revoke aborts the grant's requests and waits for them to end.
//
// A request does not name its destination, so Grant fails while the node uses the same repository at another one.
func (g *Gateway) Grant(node, repository string, a sitebackup.Access) (revoke func(), _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, other := range g.grants {
		if other.node == node && other.name == repository && other.gateway.store.String() != g.store.String() {
			return nil, fmt.Errorf("node %s still uses this volume's backups at %s: try again when that job has ended", node, other.gateway.store)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	added := &grant{repository: g.newRepository(repository, a), node: node, ctx: ctx}
	g.grants = append(g.grants, added)
	return func() {
		g.mu.Lock()
		g.grants = slices.DeleteFunc(g.grants, func(other *grant) bool { return other == added })
		g.mu.Unlock()
		cancel()
		added.requests.Wait()
	}, nil
}

// Route serves sitebackup.GatewayRoute. A node without a grant gets status 403.
func (g *Gateway) Route() hostapi.Handler {
	return hostapi.HandleRaw(sitebackup.GatewayRoute, func(w http.ResponseWriter, r *http.Request) {
		repository, path, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, sitebackup.GatewayPath), "/")
		granted := g.admit(hostapi.CallingNode(r.Context()), repository)
		if granted == nil {
			http.Error(w, "this node has no running job for the repository", http.StatusForbidden)
			return
		}
		defer granted.requests.Done()
		ctx, cancel := context.WithCancel(granted.ctx)
		defer cancel()
		defer context.AfterFunc(r.Context(), cancel)()
		granted.serve(ctx, w, r, path)
	})
}

// admit returns the grant for a request, or nil, and counts the request.
func (g *Gateway) admit(node, repository string) (best *grant) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, candidate := range g.grants {
		if node != "" && candidate.node == node && candidate.name == repository && (best == nil || candidate.access >= best.access) {
			best = candidate
		}
	}
	if best != nil {
		best.requests.Add(1)
	}
	return best
}
