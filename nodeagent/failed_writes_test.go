package nodeagent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/recall"
)

// obstruct makes writes below a directory fail until the returned function is called.
func obstruct(t *testing.T, dir string) (repair func()) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.MkdirAll(dir, 0o700))
	check(os.Rename(dir, dir+".away"))
	check(os.WriteFile(dir, nil, 0o600))
	return func() {
		check(os.Remove(dir))
		check(os.Rename(dir+".away", dir))
	}
}

func runningPodWithCheckpoints(t *testing.T) (*rig, *v1.Pod) {
	t.Helper()
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	n.cfg.Remember = RememberWithoutSecrets
	n.rewire()
	return n, n.tell(p)
}

func wantRetry(t *testing.T, w *worker, want bool) {
	t.Helper()
	if got := w.nextWake(time.Time{}); (got > 0) != want || got > saveRetryInterval {
		t.Errorf("got the next sync in %v, want a retry: %t", got, want)
	}
}

func TestWorker_RepeatsAFailedCheckpoint(t *testing.T) {
	n, p := runningPodWithCheckpoints(t)
	w := n.workers.get(p.UID)
	repair := obstruct(t, filepath.Join(n.offline.checkpoints.Dirs.PodDir(p.UID), "recall"))
	p.Labels = map[string]string{"version": "2"}
	n.tell(p)
	wantRetry(t, w, true)
	repair()
	n.goOn(p)
	wantRetry(t, w, false)
	if got := n.offline.checkpoints.LoadPod(p.UID); got == nil || got.Labels["version"] != "2" {
		t.Errorf("got the checkpoint %v, want the changed pod", got)
	}
}

func TestWorker_RepeatsAFailedTerminationRecord(t *testing.T) {
	n, p := runningPodWithCheckpoints(t)
	w := n.workers.get(p.UID)
	repair := obstruct(t, w.deps.terminations.dir)
	w.terminateAndRecord(pods.Stop{Reason: "Evicted"})
	wantRetry(t, w, true)
	repair()
	_, _, _ = w.advance(t.Context()) // The mock runtime cannot remove containers.
	w.wg.Wait()
	if got, _ := w.deps.terminations.load(p.UID); got.Reason != "Evicted" {
		t.Errorf("got the saved reason %q, want Evicted", got.Reason)
	}
}

func TestFetch_AsksForABackfillAfterAFailedWrite(t *testing.T) {
	n, p := runningPodWithCheckpoints(t)
	store := n.offline.checkpoints
	obstruct(t, filepath.Join(store.Dirs.PodDir(p.UID), "recall"))
	got, err := checkpoint.Fetch(store, p, recall.ObjectKey{Kind: "configmap", Name: "x"}, func() (string, error) { return "value", nil })
	if got != "value" || err != nil {
		t.Errorf("got %q, %v, want the value despite the failed write", got, err)
	}
	if first, second := store.TakeFailure(), store.TakeFailure(); !first || second {
		t.Errorf("got the failures %t and %t, want only the first", first, second)
	}
}

func TestFetch_AsksForABackfillAfterAFailedReadOfAnUnsavedObject(t *testing.T) {
	n, p := runningPodWithCheckpoints(t)
	store, unreachable := n.offline.checkpoints, errors.New("unreachable")
	for i, step := range []struct {
		kind string
		err  error
		want bool
	}{{"configmap", unreachable, true}, {"configmap", nil, false}, {"configmap", unreachable, false}, {checkpoint.SecretKind, unreachable, false}} {
		_, err := checkpoint.Fetch(store, p, recall.ObjectKey{Kind: step.kind, Name: "x"}, func() (string, error) { return "value", step.err })
		if got := store.TakeFailure(); got != step.want || !errors.Is(err, step.err) {
			t.Errorf("step %d: got the error %v and a backfill: %t, want %v and %t", i, err, got, step.err, step.want)
		}
	}
}
