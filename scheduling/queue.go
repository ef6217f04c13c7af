package scheduling

import (
	"container/heap"
	"errors"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// A refused pod is tried again after this long even if nothing happened: a
// safeguard against a change that no plugin foresaw. kube-scheduler's figure.
const retryAnyway = 5 * time.Minute

// sweepEvery is how often the pods that wait are looked through for that.
const sweepEvery = 30 * time.Second

// where a pending pod is.
type where int

const (
	nowhere where = iota
	ready         // in the heap of those to place
	backing       // in the heap of those whose time comes
	waiting       // refused, until an event that can help
	flying        // being placed
	gated         // has scheduling gates, or claims that are to be made
)

// pending is one pod that is to be placed.
type pending struct {
	pod      *cluster.Pod
	since    time.Time // when it entered the queue
	tried    time.Time // when it was judged last
	attempts int
	at       where
	until    time.Time       // backing: when it becomes ready; waiting: at the latest
	shape    string          // waiting: those of one shape share a fate
	refusers []plugin.Filter // waiting: what refused it
	missed   []plugin.Change // flying: what happened meanwhile
	prompt   bool            // flying: a claim of it came meanwhile, so that it need not pause
	index    int             // in its heap
	asks     bool            // extenders are asked about it
	resize   bool            // it is bound, and its resize is deferred

	nomination nominationStatus
}

// fold is the pods of one shape that wait. A change that can help wakes the first
// of them; the next is woken when that one has found a place, for if it has not,
// none will.
type fold struct {
	members pendingHeap
	lead    types.UID // the member that was woken, until it is judged
	// refusers are the filters of the latest refusal, which holds for all members.
	refusers []plugin.Filter
}

// queue orders the pending pods. It has no clock and no lock: its owner tells the
// time and serialises.
type queue struct {
	first, most time.Duration // backoff
	byUID       map[types.UID]*pending
	byClaim     map[string]map[types.UID]*pending // claims for volumes, as namespace/name
	ready       pendingHeap
	asking      pendingHeap            // ready, with extenders to be asked: they wait for those alone
	asks        func(*corev1.Pod) bool // whether extenders are asked about a pod
	backing     pendingHeap
	folds       map[string]*fold
	nominatedOn func(types.UID) string
	judged      map[types.UID]*pending // being judged: neither refused nor placed yet
	swept       time.Time
	counts      [gated + 1]int // by where, without resizes
}

// newQueue makes one whose backoff grows from first to most. nominatedOn is the
// node that a pod was promised.
func newQueue(first, most time.Duration, nominatedOn func(types.UID) string) *queue {
	return &queue{first: first, most: most, byUID: map[types.UID]*pending{}, byClaim: map[string]map[types.UID]*pending{}, folds: map[string]*fold{}, judged: map[types.UID]*pending{}, nominatedOn: nominatedOn,
		asks: func(*corev1.Pod) bool { return false }, ready: pendingHeap{less: before}, asking: pendingHeap{less: before}, backing: pendingHeap{less: func(a, b *pending) bool { return a.until.Before(b.until) }}}
}

// before orders by priority, then by age.
func before(a, b *pending) bool {
	if a.pod.Priority != b.pod.Priority {
		return a.pod.Priority > b.pod.Priority
	}
	return a.since.Before(b.since)
}

// set adds a pod or takes its new form. A pod that was refused becomes ready, as
// the change may be what it lacked.
func (q *queue) set(p *cluster.Pod, now time.Time) {
	e := q.byUID[p.UID]
	closed := isClosed(p)
	if e == nil {
		e = &pending{pod: p, since: now, index: -1, resize: p.Spec.NodeName != ""}
		e.asks = !e.resize && q.asks(p.Pod)
		q.byUID[p.UID] = e
		for _, c := range p.Claims {
			if q.byClaim[c] == nil {
				q.byClaim[c] = map[types.UID]*pending{}
			}
			q.byClaim[c][p.UID] = e
		}
		if closed {
			q.put(e, gated)
		} else {
			q.put(e, ready)
		}
		return
	}
	changed := e.pod.Generation != p.Generation || !maps.Equal(e.pod.Labels, p.Labels) || !resourceclaim.PodStatusEqual(e.pod.Status.ResourceClaimStatuses, p.Status.ResourceClaimStatuses)
	if e.at == ready || e.at == backing {
		q.unput(e)
		q.count(e, -1)
		at := e.at
		e.pod, e.at = p, nowhere
		q.put(e, at)
	}
	e.pod = p
	switch {
	case closed:
		if e.at != flying {
			q.put(e, gated)
			q.follow(e.shape, p.UID, now)
		}
	case e.at == gated:
		e.since = now
		q.put(e, ready)
	case e.at == waiting && changed:
		q.put(e, ready)
	case e.at == flying && changed:
		e.missed = append(e.missed, plugin.Change{Kind: plugin.AnyEvent})
	}
}

// isClosed says whether there is no use in judging the pod yet: it has scheduling
// gates, or claims of it are still to be made from their templates.
func isClosed(p *cluster.Pod) bool {
	return len(p.Spec.SchedulingGates) > 0 || slices.ContainsFunc(p.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool {
		_, _, err := resourceclaim.Name(p.Pod, &c)
		return errors.Is(err, resourceclaim.ErrClaimNotFound)
	})
}

func (q *queue) remove(uid types.UID) {
	e := q.byUID[uid]
	if e == nil {
		return
	}
	shape := e.shape
	q.unput(e)
	q.count(e, -1)
	delete(q.byUID, uid)
	for _, c := range e.pod.Claims {
		if delete(q.byClaim[c], uid); len(q.byClaim[c]) == 0 {
			delete(q.byClaim, c)
		}
	}
	delete(q.judged, uid)
	q.follow(shape, uid, time.Time{})
}

// count leaves out resizes, because the metrics and alerts would report their running pods as pending.
func (q *queue) count(e *pending, by int) {
	if !e.resize {
		q.counts[e.at] += by
	}
}

// put moves a pod to where it is to be.
func (q *queue) put(e *pending, at where) {
	if e.at != nowhere {
		q.unput(e)
		q.count(e, -1)
	}
	e.at = at
	q.count(e, 1)
	switch at {
	case ready:
		heap.Push(q.readyHeap(e.asks), e)
	case backing:
		heap.Push(&q.backing, e)
	case waiting:
		f := q.folds[e.shape]
		if f == nil {
			f = &fold{members: pendingHeap{less: before}}
			q.folds[e.shape] = f
		}
		f.refusers = e.refusers
		heap.Push(&f.members, e)
	}
}

// unput takes a pod out of the heap or fold that it is in.
func (q *queue) unput(e *pending) {
	switch e.at {
	case ready:
		if e.index >= 0 {
			heap.Remove(q.readyHeap(e.asks), e.index)
		}
	case backing:
		if e.index >= 0 {
			heap.Remove(&q.backing, e.index)
		}
	case waiting:
		if f := q.folds[e.shape]; f != nil {
			heap.Remove(&f.members, e.index)
			if f.members.Len() == 0 && f.lead == "" {
				delete(q.folds, e.shape)
			}
		}
	}
}

func (q *queue) readyHeap(asks bool) *pendingHeap {
	if asks {
		return &q.asking
	}
	return &q.ready
}

// pop takes the next pod to place, nil when none is ready: of those about which
// extenders are asked, or of the others.
func (q *queue) pop(asks bool, now time.Time) *pending {
	h := q.readyHeap(asks)
	if h.Len() == 0 {
		return nil
	}
	e := h.list[0]
	q.put(e, flying)
	e.missed, e.prompt, e.tried = nil, false, now
	e.attempts++
	q.judged[e.pod.UID] = e
	return e
}

// refuse puts a pod aside that fits nowhere, until an event that can help; at
// once into backoff if one happened while it was judged.
func (q *queue) refuse(e *pending, shape string, by []plugin.Filter, now time.Time) {
	delete(q.judged, e.pod.UID)
	if q.byUID[e.pod.UID] != e {
		return // deleted meanwhile
	}
	if f := q.folds[e.shape]; f != nil && f.lead == e.pod.UID {
		f.lead = ""
		if f.members.Len() == 0 {
			delete(q.folds, e.shape)
		} else if e.shape != shape {
			q.wakeOne(f, now) // the pod has changed, so its refusal says nothing about the others
		}
	}
	e.shape, e.refusers = shape, by
	if isClosed(e.pod) {
		q.put(e, gated)
		if f := q.folds[shape]; f != nil { // what refused this one may be its own affair
			q.wakeOne(f, now)
		}
		return
	}
	if slices.ContainsFunc(e.missed, e.helps) {
		// The change woke none of the others, as this one was on its way: it leads them still.
		if f := q.folds[shape]; f != nil && f.lead == "" {
			f.lead = e.pod.UID
		}
		q.wake(e, now)
		return
	}
	e.until = now.Add(retryAnyway)
	q.put(e, waiting)
}

// preempted wakes the next pod of a shape after one of them has found victims, because
// the next one may find victims too.
func (q *queue) preempted(shape string, now time.Time) {
	if f := q.folds[shape]; f != nil {
		q.wakeUnnominated(f, now)
	}
}

// placed ends the wait of a pod that has found a node, and wakes the next of its
// shape.
func (q *queue) placed(e *pending, now time.Time) {
	delete(q.judged, e.pod.UID)
	q.follow(e.shape, e.pod.UID, now)
}

// follow wakes the next of a shape after its lead has gone.
func (q *queue) follow(shape string, lead types.UID, now time.Time) {
	f := q.folds[shape]
	if f == nil || f.lead != lead {
		return
	}
	f.lead = ""
	if f.members.Len() == 0 {
		delete(q.folds, shape)
		return
	}
	q.wakeOne(f, now)
}

// retry puts a pod into backoff whose placement failed.
func (q *queue) retry(e *pending, now time.Time) {
	if q.byUID[e.pod.UID] == e {
		e.until = now.Add(q.backoff(e.attempts))
		q.put(e, backing)
	}
}

func (q *queue) backoff(attempts int) time.Duration {
	d := q.first
	for i := 1; i < attempts && d < q.most; i++ {
		d *= 2
	}
	return min(d, q.most)
}

// wake makes a refused pod ready, if it is long enough since it was judged.
func (q *queue) wake(e *pending, now time.Time) {
	e.until = e.tried.Add(q.backoff(e.attempts))
	if e.until.After(now) && !e.prompt {
		q.put(e, backing)
	} else {
		q.put(e, ready)
	}
}

// wakeOne wakes the member of the fold that may be tried first, unless one is on
// its way. A nominated pod is chosen only if there is no other: it cannot preempt
// again yet, but it takes room that has become free on another node.
func (q *queue) wakeOne(f *fold, now time.Time) {
	q.wakeUnnominated(f, now)
	if f.lead == "" && f.members.Len() > 0 {
		first := f.members.list[0]
		f.lead = first.pod.UID
		q.wake(first, now)
	}
}

// wakeUnnominated is wakeOne for the members that have no nominated node.
func (q *queue) wakeUnnominated(f *fold, now time.Time) {
	if f.lead != "" {
		return
	}
	var first *pending
	var at time.Time
	for _, e := range f.members.list { // the first of the heap is nearly always right
		if q.nominatedOn(e.pod.UID) != "" {
			continue
		}
		t := e.tried.Add(q.backoff(e.attempts))
		if t.Before(now) {
			t = now
		}
		if first == nil || t.Before(at) || t.Equal(at) && before(e, first) {
			first, at = e, t
		}
		if e.index == 0 && t.Equal(now) {
			break
		}
	}
	if first != nil {
		f.lead = first.pod.UID
		q.wake(first, now)
	}
}

// helps says whether a change can turn what refused the pod.
func (e *pending) helps(c plugin.Change) bool { return e.helpsAgainst(e.refusers, c) }

func (e *pending) helpsAgainst(refusers []plugin.Filter, c plugin.Change) bool {
	if c.Kind == plugin.AnyEvent {
		return true
	}
	for _, f := range refusers {
		if f.Wakes()&c.Kind == 0 {
			continue
		}
		if h, ok := f.(plugin.Hinter); !ok || h.Helps(e.pod, c) {
			return true
		}
	}
	return c.Kind == plugin.NodeAdded && len(refusers) == 0
}

// happened wakes the pods that the change can help.
func (q *queue) happened(c plugin.Change, now time.Time) {
	for _, e := range q.byNode(c) {
		q.wake(e, now)
	}
	for _, f := range q.folds {
		if f.members.Len() > 0 && f.members.list[0].helpsAgainst(f.refusers, c) { // one speaks for all
			q.wakeOne(f, now)
		}
	}
	for _, e := range q.judged {
		e.missed = append(e.missed, c)
	}
}

// claimed has pods tried that use a claim for a volume which is there, or bound, since now. Who creates a pod with its
// claims has it refused for them, moments before: such a pod does not pause.
func (q *queue) claimed(claim string) {
	for _, e := range q.byClaim[claim] {
		switch e.at {
		case waiting, backing:
			q.put(e, ready)
		case flying:
			e.prompt = true
			e.missed = append(e.missed, plugin.Change{Kind: plugin.AnyEvent})
		}
	}
}

// byNode are the pods that wait for the node on which something happened.
func (q *queue) byNode(c plugin.Change) []*pending {
	if c.Node == nil {
		return nil
	}
	var out []*pending
	for _, p := range c.Node.Nominated {
		if e := q.byUID[p.UID]; e != nil && e.at == waiting && e.helps(c) {
			out = append(out, e)
		}
	}
	return out
}

// due makes pods ready whose time has come, and returns the next time at which
// to look again, zero when there is none.
func (q *queue) due(now time.Time) (next time.Time) {
	for q.backing.Len() > 0 && !q.backing.list[0].until.After(now) {
		q.put(q.backing.list[0], ready)
	}
	if now.Sub(q.swept) >= sweepEvery {
		q.swept = now
		for _, e := range q.byUID {
			if e.at == waiting && !e.until.After(now) {
				q.put(e, ready)
			}
		}
	}
	if q.backing.Len() > 0 {
		next = q.backing.list[0].until
	}
	return next
}

// pendingHeap is a heap of pods by an order.
type pendingHeap struct {
	list []*pending
	less func(a, b *pending) bool
}

func (h *pendingHeap) Len() int           { return len(h.list) }
func (h *pendingHeap) Less(i, j int) bool { return h.less(h.list[i], h.list[j]) }
func (h *pendingHeap) Swap(i, j int) {
	h.list[i], h.list[j] = h.list[j], h.list[i]
	h.list[i].index, h.list[j].index = i, j
}

// Push is for container/heap.
func (h *pendingHeap) Push(x any) {
	e := x.(*pending)
	e.index = len(h.list)
	h.list = append(h.list, e)
}

// Pop is for container/heap.
func (h *pendingHeap) Pop() any {
	e := h.list[len(h.list)-1]
	h.list[len(h.list)-1] = nil
	h.list = h.list[:len(h.list)-1]
	e.index = -1
	return e
}
