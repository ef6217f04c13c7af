package kube

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// catchUpTimeout limits Follower.Current. It is shorter than a starting node's wait for its first update.
const catchUpTimeout = 8 * time.Second

// lastWriteWait is how long Follower.Current waits for the event of the last write before it reads a Mark. That event
// never arrives if it was a deletion before the informer's list.
const lastWriteWait = 50 * time.Millisecond

// Mark is a watermark for a resource: a summary of its objects in the store, at a revision no older than the request.
type Mark struct {
	Revision int64
	Count    int   // number of objects
	Newest   int64 // revision of the most recently written object
}

// Marks reads from the store the Mark of a whole resource, or of one object if name is not empty.
type Marks func(ctx context.Context, resource schema.GroupResource, name string) (Mark, error)

// watchProgress tracks how far the events of one watch have been processed.
type watchProgress struct {
	mu          sync.Mutex
	objectCount int
	revision    int64
}

// recordWatchEvent records an event that changed the object count by delta.
func (p *watchProgress) recordWatchEvent(version string, delta int) {
	revision, _ := strconv.ParseInt(version, 10, 64) // In this API server, resource versions are store revisions.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.objectCount, p.revision = p.objectCount+delta, max(p.revision, revision)
}

// reachedWatermark reports whether all events up to a watermark were processed. An idle watch never reaches the store's
// revision. But after the newest object's event only deletions can be missing, and the count reveals those.
func (p *watchProgress) reachedWatermark(m Mark) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revision >= m.Revision || p.revision >= m.Newest && p.objectCount == m.Count
}

func (p *watchProgress) reachedRevision(revision int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revision >= revision
}

// Current blocks until the Index reflects all writes committed before the call. On timeout, the error names the lagging
// resource.
func (f *Follower) Current(ctx context.Context) error {
	calledAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	f.catchUpMu.Lock() // The holder started earlier, so it also times out earlier.
	defer f.catchUpMu.Unlock()
	if f.caughtUpAt.After(calledAt) { // Share one check, because all nodes of a failed peer reconnect at once.
		return nil
	}
	began := time.Now()
	if err := f.waitForAllWatermarks(ctx); err != nil {
		return err
	}
	f.caughtUpAt = began
	return nil
}

func (f *Follower) waitForAllWatermarks(ctx context.Context) error {
	if err := f.waitForWatermark(ctx, Definitions.GroupResource(), ClusterResource.String(), f.clusterPolicies.crd.reachedWatermark); err != nil {
		return err
	}
	if err := f.waitForWatermark(ctx, ClusterResource, "", f.clusterPolicies.reachedWatermark); err != nil {
		return err
	}
	for _, w := range f.watches { // NetworkPolicies come first. Without any policy, the other resources do not matter.
		if err := f.waitForResource(ctx, w); err != nil || !f.Any() {
			return err
		}
	}
	return nil
}

// waitForResource waits for the events of one informer. The caller has read a Mark, so the local store is up to date.
func (f *Follower) waitForResource(ctx context.Context, w *watchedResource) error {
	if f.awaitLastWrite(ctx, w) {
		return nil
	}
	return f.waitForWatermark(ctx, w.resource, "", func(m Mark) bool {
		if !w.synced() || !w.reachedWatermark(m) {
			return false
		}
		w.verifiedRevision = m.Revision
		return true
	})
}

func (f *Follower) awaitLastWrite(ctx context.Context, w *watchedResource) bool {
	if f.LastWrite == nil || w.verifiedRevision == 0 {
		return false
	}
	revision, err := f.LastWrite(w.resource)
	return err == nil && delay.PollFor(ctx, 5*time.Millisecond, lastWriteWait, func(context.Context) (bool, error) {
		return revision <= w.verifiedRevision || w.reachedRevision(revision), nil
	}) == nil
}

func (f *Follower) waitForWatermark(ctx context.Context, resource schema.GroupResource, name string, reached func(Mark) bool) error {
	m, err := f.watermarks(ctx, resource, name)
	if err != nil {
		return fmt.Errorf("read the revision of %s from the store: %w", resource, err)
	}
	if err := delay.Poll(ctx, 5*time.Millisecond, func(context.Context) (bool, error) { return reached(m), nil }); err != nil {
		return fmt.Errorf("the cached %s are older than revision %d: %w", resource, m.Revision, err)
	}
	return nil
}
