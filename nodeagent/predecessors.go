package nodeagent

import (
	"context"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/storage/ephemeral"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// predecessorPod is a pod that should not run on this node any more, and may still have processes.
//
// A pod does not start while a predecessor has its name, one of its PVCs or one of its host ports. The API cannot
// guarantee this: a forced deletion or a snapshot restore removes a pod from it while the processes go on.
type predecessorPod struct {
	ref cri.Ref
	pod *v1.Pod // nil if only the runtime knows the pod
	// existsInAPI is set for a pod that terminates in the ordinary way, so that its controller knows of the overlap.
	existsInAPI bool
}

// mustWaitForOtherPods reports whether the pod may not start yet, and records the reason in an event.
func (w *worker) mustWaitForOtherPods(ctx context.Context, in pods.Input) (bool, error) {
	if in.Pod == nil || in.Stop != nil || in.Gone || in.Prepared || in.Live() || pods.Terminal(in.Pod) {
		return false, nil
	}
	if w.deps.predecessors.isGoneFromInformer(in.Pod) {
		return true, nil // It is about to be stopped, and its successor may run already.
	}
	all, err := w.deps.predecessors.find(ctx, in.Pod)
	if err != nil {
		return false, err
	}
	for _, p := range all {
		if shared := w.deps.predecessors.describeConflict(in.Pod, p); shared != "" {
			w.recordWarningEvent(in.Pod, "WaitingForPreviousPod", fmt.Sprintf("The pod starts when pod %s/%s (UID %s), which %s, has stopped on this node", p.ref.Namespace, p.ref.Name, p.ref.UID, shared))
			return true, nil
		}
	}
	return w.waitsForDisplacedPods(), nil
}

// predecessorFinder finds the pods that a new pod must wait for.
type predecessorFinder struct {
	runtime            *cri.Client
	workers            *podWorkers
	isGoneFromInformer func(*v1.Pod) bool // see apiWatch.isGoneFromInformer
	mountedClaims      func(types.UID) []*v1.PersistentVolumeClaim
}

// find lists the pods on this node, other than pod, that are ending or unknown and may have processes.
func (f *predecessorFinder) find(ctx context.Context, pod *v1.Pod) ([]predecessorPod, error) {
	var out []predecessorPod
	// Until the first sweep, a pod that was removed while noded was down has no worker.
	if !f.workers.orphansAdopted.Load() {
		seen, err := listRuntime(ctx, f.runtime)
		if err != nil {
			return nil, fmt.Errorf("list the pods of the runtime: %w", err)
		}
		for uid, ref := range seen.refs {
			switch {
			case !seen.running[uid] || f.workers.get(uid) != nil:
			case pods.Static(pod) && ref.Namespace == pod.Namespace && ref.Name == pod.Name:
				f.workers.adoptOrphan(ref) // The manifest now defines a newer pod, and a static pod must not wait for the API server.
			default:
				out = append(out, predecessorPod{ref: ref})
			}
		}
	}
	f.workers.forEach(func(w *worker) {
		if w.UID() == pod.UID || w.stopped.Load() {
			return
		}
		var p predecessorPod
		var gone, stopping bool
		w.lock(func() { p, gone, stopping = predecessorPod{ref: w.ref, pod: w.pod}, w.gone, w.stop != nil })
		p.existsInAPI = !gone && !f.isGoneFromInformer(p.pod)
		if !p.existsInAPI || stopping || w.done.Load() || pods.Terminal(p.pod) {
			out = append(out, p)
		}
	})
	return out, nil
}

// describeConflict describes the name, PVC or host port that both pod and the predecessor use. It returns "" if they do not
// conflict.
func (f *predecessorFinder) describeConflict(pod *v1.Pod, p predecessorPod) string {
	if p.ref.Namespace == pod.Namespace && p.ref.Name == pod.Name {
		return "has the same name"
	}
	if p.pod != nil && ports(pod, []*v1.Pod{p.pod}) != nil {
		return "uses the same host port"
	}
	wanted := claimNames(pod)
	if len(wanted) == 0 || p.ref.Namespace != pod.Namespace {
		return ""
	}
	mounted := f.mountedClaims(p.ref.UID)
	used := claimNames(p.pod)
	for _, c := range mounted {
		used = append(used, c.Name)
	}
	for _, name := range wanted {
		// Replicas share such a volume by design, and a long grace period of one must not delay a rollout.
		forMany := slices.ContainsFunc(mounted, func(c *v1.PersistentVolumeClaim) bool {
			return c.Name == name && (slices.Contains(c.Spec.AccessModes, v1.ReadWriteMany) || slices.Contains(c.Spec.AccessModes, v1.ReadOnlyMany))
		})
		if slices.Contains(used, name) && (!p.existsInAPI || !forMany) {
			return "uses PVC " + name
		}
	}
	return ""
}

// claimNames returns the names of the PVCs that a pod refers to. pod may be nil.
func claimNames(pod *v1.Pod) []string {
	if pod == nil {
		return nil
	}
	var out []string
	for i := range pod.Spec.Volumes {
		switch v := &pod.Spec.Volumes[i]; {
		case v.PersistentVolumeClaim != nil:
			out = append(out, v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil:
			out = append(out, ephemeral.VolumeClaimName(pod, v))
		}
	}
	return out
}
