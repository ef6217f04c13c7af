package nodeagent

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// OutcomesDir is the directory, below the state directory, that records how finished pods ended.
const OutcomesDir = "finished-pods"

const (
	outcomeFormatVersion = 1
	// The records are limited by number and not by age, because a host's clock may be wrong.
	maxPodOutcomeRecords = 5000
	savesBetweenPrunes   = 100 // the number of saved records between prunes
)

// podOutcome is the final status of a pod that ran on this node.
type podOutcome struct {
	Format         int                  `json:"format"`
	Phase          v1.PodPhase          `json:"phase"`
	Reason         string               `json:"reason,omitempty"`
	Message        string               `json:"message,omitempty"`
	InitContainers []v1.ContainerStatus `json:"initContainers,omitempty"`
	Containers     []v1.ContainerStatus `json:"containers,omitempty"`
}

// outcomeStore keeps the outcomes of pods, also after their deletion. A restored snapshot can bring a pod back as
// Pending or Running. Without the record, the node would run it again, or report a failure for work that succeeded.
type outcomeStore struct {
	dir        string
	maxRecords int

	mu        sync.Mutex
	saveCount int // the number of records that this process has saved
}

func (s *outcomeStore) path(uid types.UID) string { return filepath.Join(s.dir, string(uid)+".json") }

// load returns the outcome of a pod, or nil if there is no usable record.
func (s *outcomeStore) load(uid types.UID) *podOutcome {
	var o podOutcome
	b, err := os.ReadFile(s.path(uid))
	if err != nil || json.Unmarshal(b, &o) != nil || o.Format != outcomeFormatVersion {
		return nil
	}
	return &o
}

func (s *outcomeStore) save(uid types.UID, o *podOutcome) error {
	b, err := json.Marshal(o)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	s.mu.Lock()
	if s.saveCount%savesBetweenPrunes == 0 {
		err = s.pruneOldestRecords()
	}
	s.saveCount++
	s.mu.Unlock()
	return errors.Join(err, atomicfile.Write(s.path(uid), bytes.NewReader(b), 0o600))
}

// pruneOldestRecords removes the oldest records beyond the limit.
func (s *outcomeStore) pruneOldestRecords() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil || len(entries) <= s.maxRecords {
		return err
	}
	written := map[string]time.Time{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			written[e.Name()] = info.ModTime()
		}
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return written[b.Name()].Compare(written[a.Name()]) })
	var errs []error
	for _, e := range entries[s.maxRecords:] {
		if err := os.Remove(filepath.Join(s.dir, e.Name())); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// outcomeOf returns what to record of a pod that will start no more containers. It returns nil while the pod has a
// process, and for a pod that may run again if it comes back.
func outcomeOf(in pods.Input, now time.Time) *podOutcome {
	pod := in.Pod
	if pod == nil || pods.Static(pod) || pods.Lasting(pod) || in.Live() || len(in.Starting) > 0 || len(in.Containers) == 0 {
		return nil
	}
	st := status.Compute(status.Input{Pod: pod, Observed: in.Observed, Done: true, Stop: in.Stop, Now: now})
	o := &podOutcome{Format: outcomeFormatVersion, Phase: st.Phase, Reason: st.Reason, Message: st.Message,
		InitContainers: terminationStatesOnly(st.InitContainerStatuses), Containers: terminationStatesOnly(st.ContainerStatuses)}
	if deleted := in.Gone || in.Stop != nil && in.Stop.Reason == ""; deleted && !pods.Terminal(pod) {
		if pod.Spec.RestartPolicy != v1.RestartPolicyNever {
			return nil
		}
		// A program that exits with 0 on SIGTERM has not done its work.
		o.Phase, o.Reason, o.Message = v1.PodFailed, "Terminated", "The pod was deleted while it ran. It is not started again, because its restartPolicy is Never."
	}
	return o
}

// terminationStatesOnly reduces each status to how the container terminated. Termination messages are dropped: they are the
// workload's data, and must not outlive the pod's deletion.
func terminationStatesOnly(all []v1.ContainerStatus) []v1.ContainerStatus {
	var out []v1.ContainerStatus
	for _, s := range all {
		if s.State.Terminated != nil {
			s.State.Terminated.Message = ""
		}
		out = append(out, v1.ContainerStatus{Name: s.Name, State: s.State, Ready: s.Ready, RestartCount: s.RestartCount, Image: s.Image, ImageID: s.ImageID, ContainerID: s.ContainerID})
	}
	return out
}

// applyToPod returns pod with the outcome in its status. A nil outcome, or a pod whose status is final, changes nothing.
func (o *podOutcome) applyToPod(pod *v1.Pod) *v1.Pod {
	if o == nil || pod == nil || pods.Terminal(pod) {
		return pod
	}
	st := pod.Status
	st.Phase, st.Reason, st.Message = o.Phase, o.Reason, o.Message
	st.InitContainerStatuses, st.ContainerStatuses = o.InitContainers, o.Containers
	return withStatus(pod, st)
}

// recordOutcome saves how the pod ended, once. Each later sync repeats a failed write: a pod often ends because the disk is full.
func (w *worker) recordOutcome(in pods.Input) {
	if w.outcome != nil && w.outcomeErr == nil {
		return
	}
	if w.outcome == nil {
		w.outcome = outcomeOf(in, w.deps.now())
	}
	if w.outcome == nil {
		return
	}
	err := w.deps.outcomes.save(w.UID(), w.outcome)
	if err != nil && w.outcomeErr == nil {
		w.log.Warn("cannot record how the pod ended; retrying, because a snapshot restore could run it again", "err", err)
	}
	w.outcomeErr = err
}
