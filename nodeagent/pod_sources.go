package nodeagent

import (
	"sync"
	"sync/atomic"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/static"
)

// podSources merges the pods from the API, static manifests and checkpoints. It admits each new pod and starts its
// worker, and forwards later changes to that worker.
type podSources struct {
	workers       *podWorkers
	pods          *podCache
	admitter      *admitter
	objectCache   *objects
	outcomes      *outcomeStore
	terminations  *terminationStore
	events        *eventRecorder
	releasePodIPs func() // ends the reservation of the checkpointed pods' IPs

	// initialPodListReceived is set once the API server has listed the node's pods, just before finishInitialList is called.
	initialPodListReceived atomic.Bool

	// mu serializes the changes from all sources, and guards the fields below.
	mu              sync.Mutex
	initialListDone bool
	// podsAwaitingInitialList has the new API pods that wait for finishInitialList. It is nil unless pods run from checkpoints.
	podsAwaitingInitialList map[types.UID]*v1.Pod
}

// updateFromAPI handles a pod that was added or changed in the API.
func (s *podSources) updateFromAPI(p *v1.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.podsAwaitingInitialList != nil && s.workers.get(p.UID) == nil {
		s.podsAwaitingInitialList[p.UID] = p
		return
	}
	s.dispatchLocked(p)
}

// dispatchLocked passes a pod to its worker. For a new pod it runs admission and starts the worker. A rejected pod gets a
// worker too, which reports the failure. The caller holds s.mu.
func (s *podSources) dispatchLocked(p *v1.Pod) {
	w, created := s.workers.getOrCreate(p)
	if w == nil {
		return
	}
	p = s.pods.update(p)
	w.updatePod(p)
	if !created {
		return
	}
	s.objectCache.expire(p.Namespace)
	w.outcome = s.outcomes.load(p.UID)
	if stop, ok := s.terminations.load(p.UID); ok {
		w.end(stop)
	} else if r := s.admitter.admitPod(w.outcome.applyToPod(p)); r != nil {
		s.events.pod(p, v1.EventTypeWarning, r.reason, r.message)
		w.fail(r.reason, "Pod was rejected: "+r.message, 0)
	}
	w.waitsFor = s.workers.displacedWorkers()
	s.workers.start(w)
}

// removeFromAPI handles a pod that was deleted from the API.
func (s *podSources) removeFromAPI(p *v1.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.podsAwaitingInitialList, p.UID)
	s.workers.remove(p)
}

// addCheckpointedPod runs a pod from its checkpoint, unless the pod has a worker or the API server's list has arrived. It
// reports whether it did.
func (s *podSources) addCheckpointedPod(p *v1.Pod) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workers.get(p.UID) != nil || s.initialListDone {
		return false
	}
	if s.podsAwaitingInitialList == nil {
		s.podsAwaitingInitialList = map[types.UID]*v1.Pod{}
	}
	s.dispatchLocked(p)
	return true
}

// finishInitialList stops the pods that run from a checkpoint and that the API server did not list. It then admits the
// deferred pods, because only now are the free resources known.
func (s *podSources) finishInitialList() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.initialListDone = true
	s.releasePodIPs()
	for _, p := range s.pods.all() {
		if checkpoint.Offline(p) {
			s.workers.remove(p)
			s.workers.markDisplaced(p.UID)
		}
	}
	for _, p := range s.podsAwaitingInitialList {
		s.dispatchLocked(p)
	}
	s.podsAwaitingInitialList = nil
}

// syncStaticPods starts and stops static pods to match the manifests. checkpointed has the pods that a previous noded ran.
func (s *podSources) syncStaticPods(manifests static.Manifests, checkpointed []*v1.Pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range checkpointed {
		switch {
		case !pods.Static(p):
		case manifests.Keeps(p):
			s.dispatchLocked(p)
		default:
			s.workers.adoptOrphan(cri.PodRef(p))
		}
	}
	// A new static pod waits while another pod has its name. The other pod is either terminating and still has its
	// ports and files, or keeps running because its manifest is invalid.
	nameInUse := map[string]bool{}
	s.workers.forEach(func(w *worker) {
		p := s.pods.get(w.UID())
		isStatic := p != nil && pods.Static(p)
		if isStatic && !w.isGone() && !manifests.Keeps(p) {
			s.workers.remove(p)
		}
		if len(manifests.Pods) > 0 && (w.isGone() || isStatic && manifests.Pods[p.UID] == nil) {
			nameInUse[w.ref.Namespace+"/"+w.ref.Name] = true
		}
	})
	for uid, p := range manifests.Pods {
		switch current := s.pods.get(uid); {
		case nameInUse[p.Namespace+"/"+p.Name]:
		case current == nil:
			s.dispatchLocked(p)
		case current.Annotations[static.FileAnnotation] != p.Annotations[static.FileAnnotation]:
			moved := p.DeepCopy()
			moved.Status = current.Status
			s.dispatchLocked(moved)
		}
	}
}
