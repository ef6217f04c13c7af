package kube

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
)

// catchUp is how long a Follower may take to become current: less than a node that starts waits for the first word.
const catchUp = 8 * time.Second

// Mark is what the cluster's store has of a resource, at a revision that is no older than the question for it.
type Mark struct {
	Revision int64
	Count    int   // of objects
	Newest   int64 // the revision of the one that was written last
}

// Marks asks the store for all objects of a resource, or for the one that is named.
type Marks func(ctx context.Context, resource schema.GroupResource, name string) (Mark, error)

// progress is how far the events of one watch were taken.
type progress struct {
	mu       sync.Mutex
	count    int
	revision int64
}

// took notes an event that made so many objects more.
func (p *progress) took(version string, more int) {
	revision, _ := strconv.ParseInt(version, 10, 64) // this API's versions are the store's revisions
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count, p.revision = p.count+more, max(p.revision, revision)
}

// reached says whether all events up to a mark were taken. A quiet watch never gets to the store's revision; but after the
// newest object's event only deletions can be missing, and those show in the count.
func (p *progress) reached(m Mark) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.revision >= m.Revision || p.revision >= m.Newest && p.count == m.Count
}

// Current returns when the Index has all that the cluster had decided at the call, or an error that says what it lacks.
func (f *Follower) Current(ctx context.Context) error {
	asked := time.Now()
	ctx, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	f.checking.Lock() // who has it came earlier, and gives up earlier
	defer f.checking.Unlock()
	if f.checked.After(asked) { // the nodes of a peer that died come all at once
		return nil
	}
	began := time.Now()
	if err := f.check(ctx); err != nil {
		return err
	}
	f.checked = began
	return nil
}

func (f *Follower) check(ctx context.Context) error {
	if err := f.await(ctx, Definitions.GroupResource(), ClusterResource.String(), f.cluster.definition.reached); err != nil {
		return err
	}
	if err := f.await(ctx, ClusterResource, "", f.cluster.reached); err != nil {
		return err
	}
	for _, w := range f.watches { // NetworkPolicies first: without any policy the rest does not matter
		if err := f.await(ctx, w.resource, "", func(m Mark) bool { return w.synced() && w.reached(m) }); err != nil || !f.Any() {
			return err
		}
	}
	return nil
}

func (f *Follower) await(ctx context.Context, resource schema.GroupResource, name string, reached func(Mark) bool) error {
	m, err := f.marks(ctx, resource, name)
	if err != nil {
		return fmt.Errorf("ask the cluster for its %s: %w", resource, err)
	}
	if err := wait.PollUntilContextCancel(ctx, 5*time.Millisecond, true, func(context.Context) (bool, error) { return reached(m), nil }); err != nil {
		return fmt.Errorf("its %s are older than revision %d: %w", resource, m.Revision, err)
	}
	return nil
}
