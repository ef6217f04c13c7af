package hollow

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// podRef identifies a pod.
type podRef struct{ namespace, name, uid string }

func namespacePath(namespace string) string { return "/api/v1/namespaces/" + namespace }

func (p podRef) path() string { return namespacePath(p.namespace) + "/pods/" + p.name }

type podState struct {
	podRef
	ready, starting, deleting bool
	cancelStart               context.CancelFunc // nil unless this node has begun to start the pod
}

// podManager tracks the pods of a node, and sends the periodic requests for them.
type podManager struct {
	ctx  context.Context
	node *node
	// starts and updates limit the concurrent requests, to stay below the server's limit on streams. They are separate,
	// because a failing start keeps its place.
	starts, updates workerPool

	mu       sync.Mutex
	pods     []podState
	nextSlot int
	// unlisted has the starting pods that a new list has not shown yet, by UID.
	unlisted map[string]podState
	// rootCARead has the time at which a namespace's CA ConfigMap was last read.
	rootCARead    map[string]time.Time
	rootCAWatches map[string]context.CancelFunc
}

func newPodManager(ctx context.Context, n *node) *podManager {
	m := &podManager{ctx: ctx, node: n, starts: make(workerPool, 16), updates: make(workerPool, 16), unlisted: map[string]podState{},
		rootCARead: map[string]time.Time{}, rootCAWatches: map[string]context.CancelFunc{}}
	// Stats has the errors of these requests.
	m.forEachPodEvery(tokenInterval, func(p podRef) { _, _ = n.client.call(ctx, "serviceaccounts/token", tokenRequest(p)) })
	if n.behavior.rootCACacheTime > 0 {
		m.forEachPodEvery(volumeRefreshInterval, func(p podRef) {
			if m.rootCAExpired(p.namespace) {
				_, _ = n.client.call(ctx, "configmaps", rootCARequest(p))
			}
		})
	}
	return m
}

// forEachPodEvery calls f for each ready pod once per interval, without a timer for each pod.
func (m *podManager) forEachPodEvery(interval time.Duration, f func(podRef)) {
	tick := min(interval/5, 15*time.Second)
	credit, next := rand.Float64(), 0
	every(m.ctx, tick, func() {
		if m.node.cluster.quiet.Load() {
			return
		}
		var due []podRef
		m.mu.Lock()
		for credit += float64(len(m.pods)) * tick.Seconds() / interval.Seconds(); credit >= 1; credit-- {
			if next = (next + 1) % len(m.pods); m.pods[next].ready {
				due = append(due, m.pods[next].podRef)
			}
		}
		m.mu.Unlock()
		for _, p := range due {
			f(p)
		}
	})
}

// rootCAExpired reports whether the caller must read the ConfigMap again.
func (m *podManager) rootCAExpired(namespace string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	behavior, now := m.node.behavior, time.Now()
	maxAge := behavior.rootCACacheTime
	if behavior.nodeFeed {
		maxAge = rootCAMaxAgeIntervals * scaledInterval(30*time.Second, m.node.cluster.size.Load())
	}
	// Random ages simulate a node that has been running for a long time.
	if m.rootCARead[namespace].IsZero() {
		m.rootCARead[namespace] = now.Add(-rand.N(maxAge))
	}
	age := now.Sub(m.rootCARead[namespace])
	if age < maxAge {
		return false
	}
	m.rootCARead[namespace] = now
	return true
}

// beginList prepares for a new list of the pods. Their starts continue meanwhile.
func (m *podManager) beginList() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, p := range m.pods {
		if p.starting && p.cancelStart != nil {
			m.unlisted[p.uid] = p
		} else {
			m.release(&m.pods[i])
		}
	}
	m.pods = nil
}

// endList ends the starts of the pods that the list did not have.
func (m *podManager) endList() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.unlisted {
		m.release(&p)
	}
	clear(m.unlisted)
}

// release ends the node's work for a pod. The caller holds mu.
func (m *podManager) release(p *podState) {
	m.setReady(p, false)
	if p.cancelStart != nil {
		p.cancelStart()
	}
}

// onPod handles an event of the pod watch.
func (m *podManager) onPod(encoded []byte, deleted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	meta := field(encoded, objectMeta)
	uid := field(meta, metaUID)
	i := slices.IndexFunc(m.pods, func(p podState) bool { return p.uid == string(uid) })
	switch {
	case m.ctx.Err() != nil, deleted && i < 0:
		return
	case deleted:
		namespace := m.pods[i].namespace
		m.release(&m.pods[i])
		m.pods = slices.Delete(m.pods, i, i+1)
		m.releaseRootCA(namespace)
		return
	case i < 0:
		i = rand.N(len(m.pods) + 1) // The periodic requests of real pods come in no particular order.
		m.pods = slices.Insert(m.pods, i, m.admit(podRef{string(field(meta, metaNamespace)), string(field(meta, metaName)), string(uid)}, encoded))
	}
	p := &m.pods[i]
	if m.setReady(p, hasCondition(encoded, podConditionsField, "Ready")); p.ready && p.starting {
		p.starting = false
		m.node.cluster.cfg.OnPod(p.name, true)
	}
	// The control plane marks the pods of a silent node as not ready, and the node corrects that.
	if !p.ready && hasCondition(encoded, podConditionsField, "ContainersReady") {
		m.node.cluster.DisruptedPods.Add(1)
		m.sendInBackground("pods/status", patchStatus(p.path(), object{"conditions": []object{{"type": "Ready", "status": "True"}}}))
	}
	if field(meta, metaDeletionTimestamp) != nil && !p.deleting {
		p.deleting = true
		if p.cancelStart != nil {
			p.cancelStart()
		}
		m.sendInBackground("pods", write(http.MethodDelete, p.path(), "v1", metav1.NewDeleteOptions(0)))
	}
}

// workerPool runs at most as many functions at a time as its capacity.
type workerPool chan struct{}

func (w workerPool) run(f func()) {
	go func() {
		w <- struct{}{}
		defer func() { <-w }()
		f()
	}()
}

func (m *podManager) sendInBackground(kind string, r request) {
	m.updates.run(func() { _, _ = m.node.client.callWithRetries(m.ctx, kind, r) }) // Stats has the error.
}

// admit handles a pod that the node has not seen before. The caller holds mu.
func (m *podManager) admit(ref podRef, encoded []byte) podState {
	if state, starting := m.unlisted[ref.uid]; starting {
		delete(m.unlisted, ref.uid)
		state.deleting = false // The deletion may have failed, so it is sent again.
		return state
	}
	cluster, slot := m.node.cluster, m.nextSlot
	m.nextSlot++
	state := podState{podRef: ref, starting: string(field(encoded, objectStatus, podPhase)) == string(corev1.PodPending)}
	if state.starting {
		leavePending := cluster.LeavePodsPending.Load()
		cluster.StartedPods.Add(1)
		if cluster.cfg.OnPod(ref.name, false); leavePending {
			return state
		}
		encoded = slices.Clone(encoded)
		ctx, cancel := context.WithCancel(m.ctx)
		state.cancelStart = cancel
		m.starts.run(func() {
			if err := m.node.startPod(ctx, ref, encoded, slot); err != nil && ctx.Err() == nil {
				cluster.recordError(err)
			}
		})
	}
	m.watchRootCA(ref.namespace)
	return state
}

// watchRootCA opens kubelet's watch of a namespace's CA ConfigMap. The caller holds mu.
func (m *podManager) watchRootCA(namespace string) {
	if m.node.behavior.rootCACacheTime > 0 || m.rootCAWatches[namespace] != nil {
		return
	}
	ctx, cancel := context.WithCancel(m.ctx)
	m.rootCAWatches[namespace] = cancel
	w := &watcher{client: m.node.client, state: newStreamState(ctx, m.node.client.stats, new(sync.WaitGroup)),
		path: namespacePath(namespace) + "/configmaps?fieldSelector=metadata.name=" + rootCA + "&"}
	go w.open(ctx)
}

// releaseRootCA ends that watch when the namespace's last pod is gone. The caller holds mu.
func (m *podManager) releaseRootCA(namespace string) {
	if cancel := m.rootCAWatches[namespace]; cancel != nil && !slices.ContainsFunc(m.pods, func(p podState) bool { return p.namespace == namespace }) {
		cancel()
		delete(m.rootCAWatches, namespace)
	}
}

func (m *podManager) setReady(p *podState, ready bool) {
	switch {
	case ready && !p.ready:
		m.node.cluster.ReadyPods.Add(1)
	case !ready && p.ready:
		m.node.cluster.ReadyPods.Add(-1)
	}
	p.ready = ready
}
