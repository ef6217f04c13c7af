package nodeagent

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

// Remember selects what is checkpointed on disk so that pods can start while the control plane is unreachable
// (docs/decisions/0025).
type Remember int

// The values of the rememberPods setting. Static pods are always checkpointed.
const (
	RememberNothing Remember = iota
	RememberWithoutSecrets
	RememberAll
)

// offlineStartDelay is how long the agent waits for the API server at startup before it runs pods from their
// checkpoints.
const offlineStartDelay = 15 * time.Second

// offlineSource runs pods from their checkpoints when the control plane is unreachable at startup.
type offlineSource struct {
	checkpoints       *checkpoint.Store
	sources           *podSources
	network           *podNetwork
	volumes           *volumes.Manager
	localVolumeDriver string // see Config.LocalDriver
	sandboxID         func(context.Context, *v1.Pod) (string, error)
	log               *slog.Logger
}

// loadCheckpointedPods returns the checkpointed pods and reserves their IPs. It must be called before any pod starts.
func (s *offlineSource) loadCheckpointedPods() []*v1.Pod {
	checkpointed := s.checkpoints.LoadAll()
	s.network.reservePodIPs(checkpointed)
	return checkpointed
}

// startCheckpointedPods runs checkpointed pods unless the API server has already listed the node's pods. A pod with a volume that other
// nodes can mount is adopted only if it is still running, because it may have been replaced on another node.
func (s *offlineSource) startCheckpointedPods(ctx context.Context, checkpointed []*v1.Pod) {
	n := 0
	for _, p := range checkpointed {
		if pods.Static(p) || s.sources.initialPodListReceived.Load() {
			continue
		}
		if slices.ContainsFunc(checkpointed, func(o *v1.Pod) bool { return o.UID != p.UID && o.Namespace == p.Namespace && o.Name == p.Name }) {
			s.log.Warn("pod waits for the control plane: two checkpointed pods have this name, and only one may run", "pod", p.Namespace+"/"+p.Name, "uid", p.UID)
			continue
		}
		if i := slices.IndexFunc(p.Spec.Volumes, func(v v1.Volume) bool { return s.isSharedVolume(p, &v) }); i >= 0 {
			if _, err := s.sandboxID(ctx, p); err != nil {
				s.log.Warn("pod waits for the control plane: other nodes can mount its volume", "pod", p.Namespace+"/"+p.Name, "volume", p.Spec.Volumes[i].Name)
				continue
			}
		} else if err := s.volumes.ReuseSavedBindings(p); err != nil {
			s.log.Warn("pod waits for the control plane: cannot resolve its PVCs from local records", "pod", p.Namespace+"/"+p.Name, "err", err)
		}
		checkpoint.MarkOffline(p)
		if s.sources.addCheckpointedPod(p) {
			n++
		}
	}
	if n > 0 {
		s.log.Warn("control plane is unreachable; starting pods from their checkpoints", "pods", n)
	}
}

// isSharedVolume reports whether other nodes may be able to mount the volume.
func (s *offlineSource) isSharedVolume(p *v1.Pod, v *v1.Volume) bool {
	switch kind := strings.TrimPrefix(s.volumes.Plugin(p, v), "kubernetes.io/"); kind {
	case "nfs", "iscsi", "unknown":
		return true
	default:
		return strings.HasPrefix(kind, "csi:") && kind != "csi:"+s.localVolumeDriver
	}
}

// updateCheckpoint saves the pod's checkpoint while the pod should run, and deletes it afterwards.
func (w *worker) updateCheckpoint(in pods.Input) {
	p := in.Pod
	if p == nil || !w.deps.checkpoints.ShouldSave(p) {
		return
	}
	if in.Gone || in.Stop != nil || pods.Terminal(p) {
		p = nil
	}
	if w.checkpointed != nil && *w.checkpointed == p && w.checkpointErr == nil {
		return
	}
	w.checkpointed = &p
	var err error
	if p == nil {
		err = w.deps.checkpoints.DeletePod(w.ref.UID)
	} else {
		err = w.deps.checkpoints.SavePod(p)
	}
	if err != nil && w.checkpointErr == nil {
		w.log.Warn("cannot update the pod checkpoint; retrying, because the pod would wait for the control plane after a reboot", "err", err)
	}
	w.checkpointErr = err
}

// saveRetryInterval is the pause before a failed write of a pod's state is repeated. A full disk usually gets room again.
const saveRetryInterval = 20 * time.Second

// hasUnsavedState reports whether the next sync has a failed write to repeat.
func (w *worker) hasUnsavedState() bool {
	return w.checkpointErr != nil || w.outcomeErr != nil || w.unsavedStop.Load() != nil
}
