package nodeagent

import (
	"errors"
	"path"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// warningRepeatInterval is how long an identical warning event is suppressed. Events are rate limited per pod, so
// repeats would crowd out new events.
const warningRepeatInterval = 10 * time.Minute

type recordedWarning struct {
	message string
	at      time.Time
}

// recordWarningEvent records a warning event that explains why the pod is blocked, unless the same warning was recorded recently.
func (w *worker) recordWarningEvent(pod *v1.Pod, reason, message string) {
	w.recordContainerWarning(pod, "", reason, message)
}

// recordContainerWarning is like recordWarningEvent for one container.
func (w *worker) recordContainerWarning(pod *v1.Pod, container, reason, message string) {
	key := path.Join(container, reason)
	w.mu.Lock()
	last := w.warnings[key]
	due := last.message != message || time.Since(last.at) >= warningRepeatInterval
	if due {
		w.warnings[key] = recordedWarning{message, time.Now()}
	}
	w.mu.Unlock()
	if due {
		w.deps.events.container(pod, container, v1.EventTypeWarning, reason, message)
	}
}

// killError is a failure to stop a container or sandbox. The pod itself is not necessarily terminating.
type killError struct{ error }

func (e killError) Unwrap() error { return e.error }

// reportSyncError records a FailedSync or FailedKillPod event for a step that will be retried. It skips an unreachable
// runtime, which is reported on the Node instead of on every pod. It also skips the first failure of each step that stops
// a pod. When many pods end at once, such a step can lose a race with the runtime's own cleanup, or meet a busy systemd or
// API server, and its retry then succeeds.
func (w *worker) reportSyncError(step string, err error) {
	if cri.IsUnavailable(err) {
		return
	}
	w.mu.Lock()
	pod, killing, repeated := w.pod, w.stop != nil || errors.As(err, &killError{}), w.failedKillSteps[step]
	if killing {
		w.failedKillSteps[step] = true
	}
	w.mu.Unlock()
	switch {
	case !killing:
		w.recordWarningEvent(pod, "FailedSync", "error syncing pod: "+err.Error())
	case repeated:
		w.recordWarningEvent(pod, "FailedKillPod", "error killing pod: "+err.Error())
	}
}
