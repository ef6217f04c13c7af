package nodeagent

import (
	"context"
	"errors"
	"fmt"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// grantUsers returns the IDs of the user namespace of a sandbox that is about to be made; none for the host's users.
func (w *worker) grantUsers(ctx context.Context, pod *v1.Pod, handler string) (userns.Range, error) {
	if !cri.OwnUsers(pod) {
		return userns.Range{}, nil
	}
	w.a.metrics.ownUsers.Inc()
	w.counted.Store(true)
	st, err := w.a.runtime.Status(ctx, false)
	if err != nil {
		return userns.Range{}, fmt.Errorf("the runtime does not say whether it makes user namespaces: %w", err)
	}
	// A runtime that cannot may ignore the IDs, and run the pod as the host's root.
	if err := unmet.UserNamespace(st, handler); err != nil {
		return userns.Range{}, w.insist(pod, err)
	}
	return w.a.users.Grant(string(pod.UID))
}

// usersOf returns the IDs of the sandbox that the pod has.
func (w *worker) usersOf(pod *v1.Pod) (userns.Range, error) {
	if !cri.OwnUsers(pod) {
		return userns.Range{}, nil
	}
	r, err := userns.Of(w.a.volumes.PodDir(pod.UID))
	if err == nil && r == (userns.Range{}) {
		err = w.insist(pod, errors.New("`spec.hostUsers: false`, but this node has no IDs for the pod's sandbox: delete the pod, and make it anew"))
	}
	return r, err
}

// notStarted counts a failure on the way from a sandbox to its containers, once for each that grantUsers counted.
func (w *worker) notStarted() {
	if w.counted.Swap(false) {
		w.a.metrics.ownUsersFailed.Inc()
	}
}
