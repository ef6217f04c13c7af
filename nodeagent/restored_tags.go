package nodeagent

import (
	"context"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// newContainerTagWait is how long a new container waits for a peer to say whether a restore has moved its tag. Peers are
// busiest right after a restore.
const newContainerTagWait = time.Minute

// tagWait returns how long the start of a container waits for that answer, beyond the first attempt. Whatever must start
// without a control plane does not wait.
func tagWait(in pods.Input, container string) time.Duration {
	if in.Newest(container) != nil || checkpoint.Offline(in.Pod) || pods.Static(in.Pod) {
		return 0
	}
	return newContainerTagWait
}

// containerImage is an image that a container runs or mounts.
type containerImage struct{ container, image string }

// checkTagLater runs completeTagCheck while the pod lives, once for all starts of a container during an outage.
func (w *worker) checkTagLater(ctx context.Context, pod *v1.Pod, use containerImage, cached images.Outcome) {
	if _, isRunning := w.dueTagChecks.LoadOrStore(use, true); isRunning {
		return
	}
	w.wg.Go(func() {
		defer w.dueTagChecks.Delete(use)
		ctx, cancel := w.whilePodLives(ctx)
		defer cancel()
		w.deps.images.completeTagCheck(ctx, pod, use, cached, func() *runtimeapi.PodSandboxConfig { return w.sandboxConfig(pod, 0) })
	})
}

// completeTagCheck keeps asking whether a restore has moved the tag of an image that is used unchecked. It then pulls the
// restored content for the next start. Like the kubelet, noded restarts no container for a moved tag.
func (m *imageManager) completeTagCheck(
	ctx context.Context, pod *v1.Pod, use containerImage, cached images.Outcome, sandbox func() *runtimeapi.PodSandboxConfig,
) {
	if isRolledBack, err := m.puller.AwaitTagCheck(ctx, use.image, cached.Image); err != nil || !isRolledBack {
		return
	}
	out := m.puller.PullRestored(ctx, use.image, cached, m.pullSecrets(ctx, pod), sandbox(), m.pullingEvent(pod, use))
	if ctx.Err() != nil {
		return
	}
	m.reportRestoreError(pod, use, out)
	if out.Image.GetId() != cached.Image.GetId() {
		m.events.container(pod, use.container, v1.EventTypeWarning, "ImageNewerThanRestore", fmt.Sprintf(
			"The container was started with this node's content of image %q while no peer answered, but the cluster was restored "+
				"with other content. Delete the pod to use the restored content.", use.image))
	}
}

// awaitTagCheck completes an outcome with IsCheckDue, unless no peer answers within wait.
func (m *imageManager) awaitTagCheck(
	ctx context.Context, wait time.Duration, image string, cached images.Outcome, pullRestored func(images.Outcome) images.Outcome,
) images.Outcome {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	isRolledBack, err := m.puller.AwaitTagCheck(ctx, image, cached.Image)
	if cached.IsCheckDue = err != nil; isRolledBack {
		return pullRestored(cached)
	}
	return cached
}

func (m *imageManager) reportRestoreError(pod *v1.Pod, use containerImage, out images.Outcome) {
	if out.RestoreError != nil {
		m.events.container(pod, use.container, v1.EventTypeWarning, "FailedToPullRestoredImage", fmt.Sprintf(
			"Using this node's content of image %q, because the content that the cluster was restored with cannot be pulled: %v",
			use.image, out.RestoreError))
	}
}
