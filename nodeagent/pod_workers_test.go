package nodeagent

import "testing"

// A snapshot restore brings back deleted pods. A pod that is still terminating starts again afterwards.
func TestPodWorkers_RestartsPodRestoredWhileTerminating(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	n.watch.onPodAddedOrChanged(p)
	for _, restored := range []bool{true, false} {
		terminating := n.workers.get(p.UID)
		n.workers.remove(p)
		n.watch.onPodAddedOrChanged(p)
		if n.workers.get(p.UID) != terminating {
			t.Fatal("got a second worker for the pod, want only the terminating one")
		}
		if !restored {
			n.workers.remove(p)
		}
		n.forget(terminating)
		if w := n.workers.get(p.UID); (w != nil && !w.isGone()) != restored {
			t.Errorf("restored %v: got worker %v, want an active worker only for a restored pod", restored, w)
		}
	}
}
