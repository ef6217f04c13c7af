package nodeagent

import (
	"errors"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A postStart hook and an image pull have no timeout. Deleting the pod must cancel them.
func TestDeletion_CancelsPendingStart(t *testing.T) {
	for name, c := range map[string]struct {
		image        string
		blockingCall string
	}{
		"postStart hook": {"x", "exec, limited: false"},
		"pull":           {"endless", "pull"},
	} {
		t.Run(name, func(t *testing.T) {
			h, p := newHost(t), podOf("p", "-/-/-/-")
			h.run(p)
			clear(h.containers)
			h.fails = map[string]error{"StopPodSandbox": errors.New("broken")} // The resulting event marks the last step of the termination.
			p.Spec.Containers[0].Image = c.image
			p.Spec.Containers[0].ImagePullPolicy = v1.PullIfNotPresent
			p.Spec.Containers[0].Lifecycle = &v1.Lifecycle{PostStart: &v1.LifecycleHandler{Exec: &v1.ExecAction{Command: []string{"sleep", "infinity"}}}}
			p.Spec.EnableServiceLinks = new(bool)
			n := agentOn(t, h, t.TempDir())
			n.watch.onPodAddedOrChanged(p)
			go func() {
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
					if strings.Contains(h.took(), c.blockingCall) {
						now, grace := metav1.Now(), int64(1)
						p := p.DeepCopy()
						p.DeletionTimestamp, p.DeletionGracePeriodSeconds = &now, &grace
						n.watch.onPodAddedOrChanged(p)
						return
					}
				}
			}()
			n.runUntilEvent(p, "Warning FailedKillPod error killing pod: stop sandbox sb-p")
		})
	}
}
