package node

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// identifyPause lets the pods that arrive together share a request. A container takes longer to start.
	identifyPause = 50 * time.Millisecond
	failurePause  = 500 * time.Millisecond
	maxRetryDelay = 30 * time.Second
)

// identifyPods asks a peer about each new pod at once, because nobody can tell its namespace after it has been deleted.
func (a *Archive) identifyPods(ctx context.Context, peer hostapi.Target) {
	retryDelay, hasFailed := time.Second, false
	for delay.Sleep(ctx, identifyPause) {
		unidentified, err := a.identify(ctx, peer)
		if err != nil && !hasFailed && ctx.Err() == nil {
			a.cfg.Log.Info("cannot ask a peer for the namespaces of pods, so searches omit their logs; retrying", "err", err)
		}
		hasFailed = err != nil
		var retry <-chan time.Time
		if hasFailed || unidentified > 0 {
			retry, retryDelay = time.After(wait.Jitter(retryDelay, 0.2)), min(2*retryDelay, maxRetryDelay)
		}
		// The peers may be overloaded. But a new pod shows that one is back, and may be gone before the next retry.
		if hasFailed && !delay.Sleep(ctx, failurePause) {
			return
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-a.podAdded:
			retryDelay = time.Second
		}
	}
}

// identify asks about the living pods that have no identity, and returns how many still have none.
func (a *Archive) identify(ctx context.Context, peer hostapi.Target) (unidentified int, err error) {
	var pending, identified []*pod
	a.mu.Lock()
	for _, p := range a.pods {
		if p.living && p.identity == nil {
			pending = append(pending, p)
		}
	}
	a.mu.Unlock()
	defer func() {
		for _, p := range identified {
			if err := a.saveIdentity(p); err != nil {
				a.cfg.Log.Warn("cannot save the namespace of a pod; retrying", "pod", p.ref.Namespace+"/"+p.ref.Name, "err", err)
			}
		}
	}()
	for batch := range slices.Chunk(pending, podlogs.MaxPodsPerRequest) {
		var request podlogs.IdentityRequest
		for _, p := range batch {
			request.Pods = append(request.Pods, p.ref.Namespace+"/"+p.ref.Name+"/"+string(p.ref.UID))
		}
		call, cancel := context.WithTimeout(ctx, podlogs.IdentityRoute.Timeout)
		identities, err := hostapi.Call(call, peer, podlogs.IdentityRoute, request)
		cancel()
		if err != nil {
			return 0, err
		}
		a.mu.Lock()
		for _, p := range batch {
			if identity := identities[p.ref.UID]; identity.NamespaceUID != "" {
				p.identity, identified = &identity, append(identified, p)
			}
		}
		a.mu.Unlock()
	}
	return len(pending) - len(identified), nil
}

func (a *Archive) saveIdentity(p *pod) error {
	a.maintenance.Lock()
	defer a.maintenance.Unlock()
	a.mu.Lock()
	isKept, record := a.pods[p.ref.UID] == p, identityRecord{Format: format, Identity: *p.identity}
	a.mu.Unlock()
	if !isKept {
		return nil
	}
	err := writeRecord(filepath.Join(a.podDir(p), identityFile), record)
	a.mu.Lock()
	defer a.mu.Unlock()
	p.isIdentityUnsaved = err != nil
	return err
}
