package nodeagent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/internal/evictor"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// terminationRecord stores why this node terminated a pod, in a file that outlives the pod's directory. noded may
// restart before the API server receives the reason. Without the record it would see only containers that exited with 0
// on SIGTERM, and report the pod as succeeded.
type terminationRecord struct {
	Reason    string `json:"reason"`
	Message   string `json:"message"`
	Disrupted bool   `json:"disrupted,omitempty"`
}

// terminationStore keeps one terminationRecord file per pod.
type terminationStore struct{ dir string }

func (s *terminationStore) save(uid types.UID, stop pods.Stop) error {
	b, err := json.Marshal(terminationRecord{stop.Reason, stop.Message, stop.Disrupted})
	if err != nil {
		return err
	}
	return atomicfile.Write(s.path(uid), bytes.NewReader(b), 0o600)
}

func (s *terminationStore) path(uid types.UID) string {
	return filepath.Join(s.dir, string(uid)+".ended")
}

// terminateAndRecord terminates a pod that has run, and saves the reason so that it survives a restart of noded.
func (w *worker) terminateAndRecord(s pods.Stop) {
	w.end(s) // Stop first, because writing to a full disk may be slow.
	if err := w.deps.terminations.save(w.ref.UID, s); err != nil {
		w.log.Warn("cannot save the pod's termination reason; retrying, because a restart of noded could lose it", "err", err)
		w.unsavedStop.Store(&s)
		w.poke()
	}
}

// retryTerminationRecord repeats a failed write of terminateAndRecord.
func (w *worker) retryTerminationRecord() {
	if s := w.unsavedStop.Load(); s != nil && w.deps.terminations.save(w.ref.UID, *s) == nil {
		w.unsavedStop.CompareAndSwap(s, nil)
	}
}

// load returns how a previous noded terminated a pod, and false if there is no record.
func (s *terminationStore) load(uid types.UID) (pods.Stop, bool) {
	var v terminationRecord
	b, err := os.ReadFile(s.path(uid))
	ok := err == nil && json.Unmarshal(b, &v) == nil
	return pods.Stop{Grace: evictor.MinGrace, Reason: v.Reason, Message: v.Message, Disrupted: v.Disrupted}, ok
}
