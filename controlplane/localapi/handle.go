package localapi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Handle holds the API server and its loopback client once they exist. It is safe for concurrent use.
type Handle struct {
	// Waiting returns what the peer is waiting for, for error messages.
	Waiting func() string

	hasBeenReady atomic.Bool

	mu     sync.Mutex
	server *apiserver.Server
	client kubernetes.Interface
}

// Publish makes the server and its client available. It is called once, before the server runs.
func (h *Handle) Publish(server *apiserver.Server, client kubernetes.Interface) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.server, h.client = server, client
}

// Server returns the API server, or nil before Publish.
func (h *Handle) Server() *apiserver.Server {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.server
}

// Client returns the loopback client, or an error before Publish. Its requests fail or wait while the API is not ready.
func (h *Handle) Client() (kubernetes.Interface, error) {
	// Read the reason first. The peer becomes ready only after Publish, so the error never has an empty reason.
	waiting := h.Waiting()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.client == nil {
		return nil, fmt.Errorf("this peer is not ready yet: it is waiting for %s", waiting)
	}
	return h.client, nil
}

// Await waits until the API server is ready.
func (h *Handle) Await(ctx context.Context) (*apiserver.Server, error) {
	var api *apiserver.Server
	isReady := func() bool {
		api = h.Server()
		return api != nil && api.Ready() == nil
	}
	if !delay.Until(ctx, 50*time.Millisecond, isReady) {
		return nil, ctx.Err()
	}
	h.hasBeenReady.Store(true)
	return api, nil
}

// HasBeenReady reports whether Await has ever succeeded. Every peer calls it at its start, to prepare its scheduler.
func (h *Handle) HasBeenReady() bool { return h.hasBeenReady.Load() }

// Encryption returns the status of the operator's encryptionConfig, or nil if there is none or the API server does not exist yet.
func (h *Handle) Encryption() *peer.EncryptionStatus {
	api := h.Server()
	if api == nil {
		return nil
	}
	e := api.Encryption()
	if e == nil {
		return nil
	}
	s := &peer.EncryptionStatus{Rules: e.Rules}
	if e.Problem != nil {
		s.Problem = e.Problem.Error()
	}
	return s
}

// CachedNodes returns the nodes in the API server's informer cache, which is empty or incomplete during startup.
func (h *Handle) CachedNodes() []*v1.Node {
	server := h.Server()
	if server == nil {
		return nil
	}
	nodes, _ := server.Informers().Core().V1().Nodes().Lister().List(labels.Everything()) // listing a cache cannot fail
	return nodes
}

// CachedNodesAndPods returns a client, and all nodes and pods from the API server's informer caches.
func (h *Handle) CachedNodesAndPods() (kubernetes.Interface, []*v1.Node, []*podtable.Row, error) {
	kube, err := h.Client()
	if err != nil {
		return nil, nil, nil, err
	}
	core := h.Server().Informers().Core().V1()
	if !core.Nodes().Informer().HasSynced() || !core.Pods().Informer().HasSynced() {
		return nil, nil, nil, errors.New("this peer has not synced its node and pod caches yet")
	}
	nodes, err := core.Nodes().Lister().List(labels.Everything())
	pods, podsErr := podtable.NewLister(core.Pods().Informer()).List(labels.Everything())
	return kube, nodes, pods, errors.Join(err, podsErr)
}

// Published reports whether the API server exists.
func (h *Handle) Published() bool { return h.Server() != nil }

// Informers returns the API server's informers. It must not be called before Publish.
func (h *Handle) Informers() informers.SharedInformerFactory { return h.Server().Informers() }

// EffectiveOptions returns the options that the API server runs with. It must not be called before Publish.
func (h *Handle) EffectiveOptions(ctx context.Context) (evidence.APIServer, error) {
	return h.Server().EffectiveOptions(ctx)
}

// Dynamic returns a new loopback client for custom resources. It must not be called before Publish.
func (h *Handle) Dynamic() (dynamic.Interface, error) {
	return dynamic.NewForConfig(h.Server().LoopbackConfig())
}

// AwaitReady is Await without the server.
func (h *Handle) AwaitReady(ctx context.Context) error {
	_, err := h.Await(ctx)
	return err
}

// PrepareHardening calls the API server's method of that name, or returns an error before Publish.
func (h *Handle) PrepareHardening(ctx context.Context, dryRun bool) error {
	if _, err := h.Client(); err != nil {
		return err
	}
	return h.Server().PrepareHardening(ctx, dryRun)
}
