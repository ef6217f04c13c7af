package nodeagent

import (
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// recordingEndedLogs has the logs of a pod that neither the API nor the runtime knows.
type recordingEndedLogs struct {
	noEndedLogs
	calls []string
}

var lostPod = cri.Ref{Namespace: "shop", Name: "lost", UID: "u"}

func (*recordingEndedLogs) Pods() []cri.Ref { return []cri.Ref{lostPod} }

func (r *recordingEndedLogs) KeepPod(uid types.UID) { r.calls = append(r.calls, "pod "+string(uid)) }

func (r *recordingEndedLogs) KeepContainer(_ types.UID, c pods.Container) {
	r.calls = append(r.calls, "container "+c.ID)
}

func TestEndedLogs_AreKeptBeforeARemovalAndForOrphans(t *testing.T) {
	n, ended := agentOn(t, newHost(t), t.TempDir()), &recordingEndedLogs{}
	n.cfg.EndedLogs = ended
	n.rewire()
	n.loop.lister.look(t.Context())
	w := n.workers.get(lostPod.UID)
	if w == nil {
		t.Fatal("the pod has no worker")
	}
	var in pods.Input
	in.Containers = []pods.Container{{ID: "a"}, {ID: "b"}}
	if err := w.removeContainer(t.Context(), in, "b"); err == nil {
		t.Fatal("got no error, want one from the mock runtime, which cannot remove containers")
	}
	if _, finished, err := w.advance(t.Context()); !finished || err != nil {
		t.Fatalf("got finished %v and the error %v, want the worker to finish", finished, err)
	}
	if want := []string{"container b", "pod u"}; !slices.Equal(ended.calls, want) {
		t.Errorf("got the calls %q, want %q", ended.calls, want)
	}
}
