package nodeagent

import (
	"context"
	"fmt"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// mustAwaitTagCheck reports whether the start of a container waits until a peer says whether a restore has moved its tag.
// A first start does, because the content that it starts with cannot be taken back. A container that has run before, and
// whatever must start without a control plane, continues with the node's content.
func mustAwaitTagCheck(in pods.Input, container string) bool {
	return in.Newest(container) == nil && !checkpoint.Offline(in.Pod) && !pods.Static(in.Pod)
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
// restored content for the next start. Like the kubelet, noded restarts no container for a moved tag: the restored
// content is older, and may not be able to read what the container has written.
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

// awaitTagCheck completes an outcome with IsCheckDue. It returns an error only if ctx ends first.
func (m *imageManager) awaitTagCheck(
	ctx context.Context, pod *v1.Pod, use containerImage, cached images.Outcome, pullRestored func(images.Outcome) images.Outcome,
) (images.Outcome, error) {
	m.events.container(pod, use.container, v1.EventTypeNormal, "CheckingImageTag", fmt.Sprintf(
		"Waiting for a peer to say whether a restore has moved the tag of image %q. If this takes long, see `controld status`.", use.image))
	isRolledBack, err := m.puller.AwaitTagCheck(ctx, use.image, cached.Image)
	if err != nil {
		return images.Outcome{}, err
	}
	cached.IsCheckDue = false
	if isRolledBack {
		return pullRestored(cached), nil
	}
	return cached, nil
}

func (m *imageManager) reportRestoreError(pod *v1.Pod, use containerImage, out images.Outcome) {
	if out.RestoreError != nil {
		m.events.container(pod, use.container, v1.EventTypeWarning, "FailedToPullRestoredImage", fmt.Sprintf(
			"Using this node's content of image %q, because the content that the cluster was restored with cannot be pulled: %v",
			use.image, out.RestoreError))
	}
}
