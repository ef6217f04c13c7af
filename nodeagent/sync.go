package nodeagent

import (
	"context"
	"hash/maphash"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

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

// syncLoop lists the runtime's sandboxes and containers, when it hears that one has ended and from time to time for what
// it did not hear, and wakes the worker of each pod where something changed. Between listings it sees to what is of the
// node as a whole.
func (a *Agent) syncLoop(ctx context.Context, synced func() bool) {
	l := lister{a: a}
	list, chores := time.NewTimer(0), time.NewTimer(0)
	defer list.Stop()
	defer chores.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.ends.news:
			list.Reset(time.Until(l.notBefore))
		case <-list.C:
			list.Reset(l.look(ctx))
		case <-chores.C:
			a.chores(synced(), l.sums)
			chores.Reset(a.cfg.SyncInterval)
		}
		a.turned()
	}
}

// chores follows the static pods' files, and shares the host out anew. seen are the pods that the runtime has.
func (a *Agent) chores(synced bool, seen map[types.UID]uint64) {
	a.syncStatic(nil)
	if synced && !a.listed.Swap(true) {
		a.noLongerAlone()
		a.statics.changed()
		a.stirred.Store(true)
	}
	if !synced && !a.knowsAll(seen) {
		return
	}
	// While no pod stirs, only somebody else can have changed the control groups.
	if a.stirred.Swap(false) || time.Since(a.sharedAt) >= longestPause {
		a.sharedAt = time.Now()
		a.resizes() // room may have come
		a.classes()
	}
}

// lister is what the sync loop keeps from one listing to the next.
type lister struct {
	a         *Agent
	sums      map[types.UID]uint64
	swept     time.Time
	notBefore time.Time // of the next listing, whatever is heard
}

// look lists once, and returns when to do so again. Once the API has told which pods there are, it also takes in hand
// what belongs to none.
func (l *lister) look(ctx context.Context) time.Duration {
	a, began := l.a, time.Now()
	seen, err := a.list(ctx)
	a.metrics.listed(began)
	took := time.Since(began)
	l.notBefore = time.Now().Add(spare(took))
	was := a.runtimeErr.Swap(&err)
	failed := was != nil && *was != nil
	if err != nil {
		if !failed && ctx.Err() == nil {
			a.cfg.Logger.Error("container runtime not listed", "endpoint", a.cfg.CRIEndpoint, "err", err)
		}
		return a.cfg.SyncInterval // the node is NotReady until a listing succeeds
	}
	if failed {
		a.cfg.Logger.Info("container runtime answers", "endpoint", a.cfg.CRIEndpoint)
		a.node.Kick()
		a.everyWorker((*worker).poke)
	}
	for uid, sum := range seen.sums {
		if l.sums[uid] != sum {
			a.poke(uid)
		}
	}
	for uid := range l.sums {
		if _, ok := seen.sums[uid]; !ok {
			a.poke(uid)
		}
	}
	l.sums = seen.sums
	if a.listed.Load() && time.Since(l.swept) > orphansEvery {
		a.orphans(seen.refs)
		a.swept.Store(true)
		l.swept = time.Now()
	}
	switch hears, awaited := a.ends.listed(began, seen.live); {
	case !awaited.IsZero(): // twice as late each time
		return max(min(time.Since(awaited), a.cfg.SyncInterval), spare(took))
	case hears && !l.swept.IsZero():
		return longestPause
	}
	return a.pause(took, a.listed.Load())
}

// spare is how long the runtime is left alone after a listing that took so long.
func spare(took time.Duration) time.Duration {
	return max(soonestList, min(took*listShare, longestPause))
}

// knowsAll says whether each pod that the runtime has is one that the agent runs: static or remembered, without the API.
func (a *Agent) knowsAll(seen map[types.UID]uint64) bool {
	for uid := range seen {
		if a.worker(uid) == nil {
			return false
		}
	}
	return len(seen) > 0
}

// pause is how long the loop rests after a listing that took so long, where it hears of no
// ends. Until the API has told which pods there are, it does not rest longer than it must.
func (a *Agent) pause(took time.Duration, synced bool) time.Duration {
	if !synced {
		return a.cfg.SyncInterval
	}
	return max(a.cfg.SyncInterval, spare(took))
}

func (a *Agent) list(ctx context.Context) (listing, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	boxes, err := a.runtime.ListPodSandbox(ctx, nil)
	if err != nil {
		return listing{}, err
	}
	containers, err := a.runtime.ListContainers(ctx, nil)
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
func (a *Agent) orphans(refs map[types.UID]cri.Ref) {
	for _, uid := range append(a.parts.Pods(), a.cgroups.Pods()...) {
		if _, ok := refs[uid]; !ok {
			refs[uid] = cri.Ref{UID: uid}
		}
	}
	for _, ref := range refs {
		a.orphan(ref)
	}
}

// orphan ends what there is of a pod, unless it has a worker.
func (a *Agent) orphan(ref cri.Ref) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.workers[ref.UID]; !ok && a.spawn != nil {
		w := newWorker(a, ref)
		w.gone = true
		// The remembered spec has the pod's preStop hooks, and says which containers are sidecars.
		if last := new(v1.Pod); a.shelf(ref.UID).Get(thePod, last) && last.UID == ref.UID {
			w.ref = cri.PodRef(last)
			w.removed(last)
		}
		a.workers[ref.UID] = w
		a.cfg.Logger.Info("ending what is left of a pod that is gone", "pod", ref.Namespace+"/"+ref.Name, "uid", ref.UID)
		a.spawn(w)
	}
}
