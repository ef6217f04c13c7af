package nodeagent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// A verdict is why this node ended a pod, in a file that outlives the pod's others. The API may be away until the next
// noded, which would see nothing but containers that ended well when they were told to, and say that the pod succeeded.
type verdict struct {
	Reason    string `json:"reason"`
	Message   string `json:"message"`
	Disrupted bool   `json:"disrupted,omitempty"`
}

func (a *Agent) verdictFile(uid types.UID) string {
	return filepath.Join(a.cfg.RootDir, "pods", string(uid)+".ended")
}

// condemn ends a pod that has run, also for the next noded.
func (w *worker) condemn(s pods.Stop) {
	w.end(s) // first: a disk that is full may be slow
	b, err := json.Marshal(verdict{s.Reason, s.Message, s.Disrupted})
	if err == nil {
		err = atomicfile.Write(w.a.verdictFile(w.ref.UID), bytes.NewReader(b), 0o600)
	}
	if err != nil {
		w.log.Warn("why the pod ends is not on the disk: if noded ends before the API hears of it, the pod goes on", "err", err)
	}
}

// condemned returns how an earlier noded ended a pod; false: it did not.
func (a *Agent) condemned(uid types.UID) (pods.Stop, bool) {
	var v verdict
	b, err := os.ReadFile(a.verdictFile(uid))
	ok := err == nil && json.Unmarshal(b, &v) == nil
	return pods.Stop{Grace: evictGrace, Reason: v.Reason, Message: v.Message, Disrupted: v.Disrupted}, ok
}
