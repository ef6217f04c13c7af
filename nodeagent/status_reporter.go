package nodeagent

import (
	"context"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// statusReporter publishes the pod statuses that workers compute.
type statusReporter struct {
	pods           *podCache
	statusManager  *status.Manager
	syncMirrorPods func()
	needsIPEarly   func(*v1.Pod) bool
	metrics        *metrics
}

// report caches a pod's new status and sends it to the API server. No watch returns the status of a static pod, so
// report passes the updated pod to onStaticUpdate and has its mirror pod synced instead.
func (r *statusReporter) report(pod *v1.Pod, st v1.PodStatus, onStaticUpdate func(*v1.Pod)) {
	r.metrics.changed(r.pods.get(pod.UID), &st)
	r.pods.computed(pod.UID, st)
	switch {
	case checkpoint.Offline(pod): // The pod's status in the API is unknown, so nothing is sent.
	case !pods.Static(pod):
		r.statusManager.SetWithin(pod, st, statusDelay(pod, &st, r.needsIPEarly))
	case !status.Equal(pod.Status, st):
		onStaticUpdate(r.pods.update(withStatus(pod, st)))
		r.syncMirrorPods()
	}
}

// deletePod removes a pod that has finished terminating from the API.
func (r *statusReporter) deletePod(ctx context.Context, pod *v1.Pod) error {
	return r.statusManager.Delete(ctx, pod)
}
