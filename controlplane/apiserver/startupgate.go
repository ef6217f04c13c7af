package apiserver

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/fairness"
)

// maxStartupHold is the longest that a starting server delays requests. An operator must still get in if a cache cannot
// sync, for example because a KMS plugin is down.
const maxStartupHold = 30 * time.Second

// maxPodLoadHold replaces maxStartupHold while the pods are being loaded without an error, which takes long in a large
// cluster. Until they are loaded, nodes would be denied their Secrets and be told that their pods do not exist.
const maxPodLoadHold = 3 * time.Minute

// startupGate delays requests until the server can authenticate and authorize them. Upstream opens its port before it
// has loaded roles, bindings, bootstrap tokens and the nodes' pods, and meanwhile rejects valid clients
// with 401 and 403. Health checks are not delayed, and neither are the in-process clients that fill the caches.
type startupGate struct {
	informers informers.SharedInformerFactory
	synced    []cache.InformerSynced
	open      chan struct{}

	holdNodes   func(context.Context) // see Config.HoldNodes
	openToNodes chan struct{}
	recoveryEnd atomic.Pointer[time.Time] // nil until the gate opens to the nodes

	podsSynced cache.InformerSynced
	podsFailed atomic.Bool
}

// newStartupGate installs a gate in front of the handler chain of c.
func newStartupGate(c *genericapiserver.Config, f informers.SharedInformerFactory, holdNodes func(context.Context)) *startupGate {
	g := &startupGate{informers: f, open: make(chan struct{}), holdNodes: holdNodes, openToNodes: make(chan struct{})}
	rbac, core := f.Rbac().V1(), f.Core().V1()
	for _, i := range []cache.SharedIndexInformer{
		rbac.Roles().Informer(), rbac.RoleBindings().Informer(), rbac.ClusterRoles().Informer(), rbac.ClusterRoleBindings().Informer(),
		core.Secrets().Informer(), core.Pods().Informer(), core.PersistentVolumes().Informer(), f.Storage().V1().VolumeAttachments().Informer(),
	} {
		g.synced = append(g.synced, i.HasSynced)
	}
	pods := core.Pods().Informer()
	g.podsSynced = pods.HasSynced
	_ = pods.SetWatchErrorHandlerWithContext(func(ctx context.Context, r *cache.Reflector, err error) { // fails only after the start
		g.podsFailed.Store(true)
		cache.DefaultWatchErrorHandler(ctx, r, err)
	})
	if c.FlowControl != nil {
		c.FlowControl = fairness.ThrottleLeases(c.FlowControl, g.recovering)
	}
	build := c.BuildHandlerChainFunc
	c.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler { return g.wrap(build(api, c)) }
	return g
}

// run opens the gate, for the nodes last.
func (g *startupGate) run(ctx context.Context) {
	g.awaitCaches(ctx)
	close(g.open)
	began := time.Now()
	if g.holdNodes != nil {
		g.holdNodes(ctx)
	}
	held := time.Since(began)
	slog.Info("serving the nodes' requests", "held", held)
	g.recoveryEnd.Store(new(time.Now().Add(held)))
	close(g.openToNodes)
}

// recovering reports whether the server is still working off the nodes' backlog. That is taken to last as long as the hold
// did, because both grow with the cluster and shrink with the CPUs.
func (g *startupGate) recovering() bool {
	end := g.recoveryEnd.Load()
	return end != nil && time.Now().Before(*end)
}

// awaitCaches returns when the caches have synced, or when it has waited long enough.
func (g *startupGate) awaitCaches(ctx context.Context) {
	forPods, cancel := context.WithTimeout(ctx, maxPodLoadHold)
	defer cancel()
	forAll, cancel := context.WithTimeout(ctx, maxStartupHold)
	defer cancel()
	cache.WaitForCacheSync(forAll.Done(), g.synced...)
	cache.WaitForCacheSync(forPods.Done(), func() bool { return g.podsSynced() || g.podsFailed.Load() })
}

func (g *startupGate) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		inProcess := r.TLS != nil && r.TLS.ServerName == genericapiserver.LoopbackClientServerNameOverride
		if !inProcess && !strings.HasPrefix(r.URL.Path, "/livez") && !strings.HasPrefix(r.URL.Path, "/readyz") && !strings.HasPrefix(r.URL.Path, "/healthz") {
			open := g.open
			if fairness.WaitsForScheduler(r, nodeStreamDelays) {
				open = g.openToNodes
			}
			select {
			case <-open:
			case <-r.Context().Done():
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
