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

// allocateUserNamespace allocates the ID range for a new sandbox's user namespace. The range is empty for a pod that
// uses the host's user namespace.
func (w *worker) allocateUserNamespace(ctx context.Context, pod *v1.Pod, handler string) (userns.Range, error) {
	if !cri.WantsUserNamespace(pod) {
		return userns.Range{}, nil
	}
	w.deps.metrics.ownUsers.Inc()
	w.userNamespaceCounted.Store(true)
	st, err := w.deps.runtime.Status(ctx, false)
	if err != nil {
		return userns.Range{}, fmt.Errorf("cannot query the runtime for user namespace support: %w", err)
	}
	// A runtime without support may ignore the ID mappings and run the pod as the host's root.
	if err := unmet.UserNamespace(st, handler); err != nil {
		return userns.Range{}, w.ignoreErrorIfAdmittedByOlderNoded(pod, err)
	}
	return w.deps.userNamespaceRanges.Grant(string(pod.UID))
}

// userNamespaceOf returns the ID range of the pod's existing sandbox.
func (w *worker) userNamespaceOf(pod *v1.Pod) (userns.Range, error) {
	if !cri.WantsUserNamespace(pod) {
		return userns.Range{}, nil
	}
	r, err := userns.Of(w.deps.volumes.PodDir(pod.UID))
	if err == nil && r == (userns.Range{}) {
		err = w.ignoreErrorIfAdmittedByOlderNoded(pod, errors.New("`spec.hostUsers: false`, but this node has no IDs allocated for the pod's sandbox: delete and recreate the pod"))
	}
	return r, err
}

// countUserNamespaceFailure counts a failed sandbox or container start, at most once per attempt that
// allocateUserNamespace counted.
func (w *worker) countUserNamespaceFailure() {
	if w.userNamespaceCounted.Swap(false) {
		w.deps.metrics.ownUsersFailed.Inc()
	}
}
