package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// stallAfter is how long the sync loop may take for one turn before Healthy
// reports it: the timeout of its CRI calls and a margin.
const stallAfter = time.Minute

const (
	listTimeout = 30 * time.Second
	listShare   = 20 // a listing may take one part in so many of the time
	// A runtime that took long to answer, on a busy host, must not leave the loop asleep for as long as makes the
	// node NotReady (stallAfter counts the listing too) and its pods unattended.
	longestPause = 10 * time.Second
	orphansEvery = time.Minute
	// soonestList is the least pause between two listings: about what CRI takes to show an end.
	soonestList = 10 * time.Millisecond
)

// listing is what the runtime has.
type listing struct {
	sums map[types.UID]uint64 // over the states of each pod's sandboxes and containers
	refs map[types.UID]cri.Ref
	live map[string]bool // the IDs of those that have a process
	// running has the pods with a container that may have a process.
	running map[types.UID]bool
}

// syncLoop drives the periodic node-wide work: listing the runtime, static pods, pending resizes and QoS cgroups.
type syncLoop struct {
	lister       *lister
	statics      *staticSource
	sources      *podSources
	workers      *podWorkers
	admitter     *admitter
	qos          *qosCgroups
	syncMirrors  func()
	syncInterval time.Duration

	lastSync atomic.Pointer[time.Time] // the time of the last iteration; nil before the first
	sharedAt time.Time                 // the last update of the QoS cgroups; used only by the loop's goroutine
}

// run lists the runtime's sandboxes and containers, when it hears that one has ended and from time to time for what
// it did not hear, and wakes the worker of each pod where something changed. Between listings it sees to what is of the
// node as a whole.
func (s *syncLoop) run(ctx context.Context, synced func() bool) {
	l := s.lister
	list, chores := time.NewTimer(0), time.NewTimer(0)
	defer list.Stop()
	defer chores.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.exits.Changed():
			list.Reset(time.Until(l.notBefore))
		case <-list.C:
			list.Reset(l.look(ctx))
		case <-chores.C:
			s.chores(synced(), l.sums)
			// Two scans of the static pods must not follow each other at once, or a partly written file would look stable.
			chores.Reset(max(aligned.Shorten(s.syncInterval), s.syncInterval/2))
		}
		s.turned()
	}
}

// chores follows the static pods' files, and shares the host out anew. seen are the pods that the runtime has.
func (s *syncLoop) chores(synced bool, seen map[types.UID]uint64) {
	s.statics.sync(nil)
	if synced && !s.sources.initialPodListReceived.Swap(true) {
		s.sources.finishInitialList()
		s.syncMirrors()
		s.workers.wokenSinceQoSUpdate.Store(true)
	}
	if !synced && !s.workers.hasWorkersForAll(seen) {
		return
	}
	// While no pod stirs, only somebody else can have changed the control groups.
	if s.workers.wokenSinceQoSUpdate.Swap(false) || time.Since(s.sharedAt) >= longestPause {
		s.sharedAt = time.Now()
		s.admitter.resizes() // room may have come
		s.qos.update()
	}
}

func (s *syncLoop) turned() {
	now := time.Now()
	s.lastSync.Store(&now)
}

// healthy returns an error if the loop has not started or has stalled.
func (s *syncLoop) healthy() error {
	last := s.lastSync.Load()
	if last == nil {
		return errors.New("node agent: not running yet")
	}
	if d := time.Since(*last); d > stallAfter {
		return fmt.Errorf("node agent: sync loop has been stalled for %s", d.Round(time.Second))
	}
	return nil
}

// canSync says whether the runtime answered the last time it was listed.
func (s *syncLoop) canSync() error {
	if p := s.lister.runtimeErr.Load(); p != nil && *p != nil {
		return fmt.Errorf("cannot list containers in the container runtime: %w", *p)
	}
	return s.healthy()
}

// lister detects changes in the runtime's sandboxes and containers, like kubelet's PLEG.
type lister struct {
	runtime        *cri.Client
	endpoint       string
	exits          *exitWatcher
	workers        *podWorkers
	parts, cgroups interface{ Pods() []types.UID } // searched for orphans
	podsWithLogs   func() []cri.Ref
	podsListed     func() bool
	updateNode     func()
	syncInterval   time.Duration
	metrics        *metrics
	log            *slog.Logger

	runtimeErr atomic.Pointer[error] // the result of the last listing

	// Only the sync loop's goroutine uses these fields.
	sums      map[types.UID]uint64
	swept     time.Time
	notBefore time.Time // of the next listing, whatever is heard
}

// look lists once, and returns when to do so again. Once the API has told which pods there are, it also takes in hand
// what belongs to none.
func (l *lister) look(ctx context.Context) time.Duration {
	began := time.Now()
	seen, err := listRuntime(ctx, l.runtime)
	l.metrics.listed(began)
	took := time.Since(began)
	l.notBefore = time.Now().Add(spare(took))
	was := l.runtimeErr.Swap(&err)
	failed := was != nil && *was != nil
	if err != nil {
		if !failed && ctx.Err() == nil {
			l.log.Error("cannot list containers in the container runtime", "endpoint", l.endpoint, "err", err)
		}
		return l.syncInterval // the node is NotReady until a listing succeeds
	}
	if failed {
		l.log.Info("container runtime is reachable again", "endpoint", l.endpoint)
		l.updateNode()
		l.workers.WakeAll()
	}
	for uid, sum := range seen.sums {
		if l.sums[uid] != sum {
			l.workers.wake(uid)
		}
	}
	for uid := range l.sums {
		if _, ok := seen.sums[uid]; !ok {
			l.workers.wake(uid)
		}
	}
	l.sums = seen.sums
	if l.podsListed() && time.Since(l.swept) > orphansEvery {
		l.orphans(seen.refs)
		l.workers.orphansAdopted.Store(true)
		l.swept = time.Now()
	}
	switch hears, awaited := l.exits.Confirm(began, seen.live); {
	case !awaited.IsZero(): // twice as late each time
		return max(min(time.Since(awaited), l.syncInterval), spare(took))
	case hears && !l.swept.IsZero():
		return longestPause
	}
	return l.pause(took, l.podsListed())
}

// spare is how long the runtime is left alone after a listing that took so long.
func spare(took time.Duration) time.Duration {
	return max(soonestList, min(took*listShare, longestPause))
}

// pause is how long the loop rests after a listing that took so long, where it hears of no
// ends. Until the API has told which pods there are, it does not rest longer than it must.
func (l *lister) pause(took time.Duration, synced bool) time.Duration {
	if !synced {
		return l.syncInterval
	}
	return max(l.syncInterval, spare(took))
}

func listRuntime(ctx context.Context, runtime *cri.Client) (listing, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	boxes, err := runtime.ListPodSandbox(ctx, nil)
	if err != nil {
		return listing{}, err
	}
	containers, err := runtime.ListContainers(ctx, nil)
	if err != nil {
		return listing{}, err
	}
	sums, refs, live := map[types.UID]uint64{}, map[types.UID]cri.Ref{}, map[string]bool{}
	// The order of a list means nothing: add, so that it does not count.
	note := func(labels map[string]string, id string, state int32) {
		r, ok := cri.RefOf(labels)
		if !ok {
			return
		}
		sums[r.UID] += summand(id, state)
		refs[r.UID] = r
	}
	for _, b := range boxes {
		note(b.Labels, b.Id, int32(b.State))
		live[b.Id] = b.State == runtimeapi.PodSandboxState_SANDBOX_READY
	}
	running := map[types.UID]bool{}
	for _, c := range containers {
		if r, ok := cri.RefOf(c.Labels); ok && c.State != runtimeapi.ContainerState_CONTAINER_EXITED && c.State != runtimeapi.ContainerState_CONTAINER_CREATED {
			running[r.UID] = true
		}
		note(c.Labels, c.Id, int32(c.State)+16)
		live[c.Id] = c.State == runtimeapi.ContainerState_CONTAINER_RUNNING
	}
	return listing{sums, refs, live, running}, nil
}

var sumSeed = maphash.MakeSeed()

// summand is what a sandbox or container adds to its pod's sum. It has to be well mixed: by a hash like FNV, two that change
// in the same way often cancel each other.
func summand(id string, state int32) uint64 {
	return maphash.Comparable(sumSeed, struct {
		id    string
		state int32
	}{id, state})
}

// orphans ends what no pod of this node owns any more: sandboxes, files and
// cgroups of pods that went away while the agent was not running. Before the
// first list of pods it must not be called.
func (l *lister) orphans(refs map[types.UID]cri.Ref) {
	for _, ref := range l.podsWithLogs() {
		refs[ref.UID] = ref
	}
	for _, uid := range append(l.parts.Pods(), l.cgroups.Pods()...) {
		if _, ok := refs[uid]; !ok {
			refs[uid] = cri.Ref{UID: uid}
		}
	}
	for _, ref := range refs {
		l.workers.adoptOrphan(ref)
	}
}
