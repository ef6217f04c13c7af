package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/bandwidth"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// act carries out one transition, or begins one that takes long. An error is
// one the step cannot take into account: the worker waits and looks again.
func (w *worker) act(ctx context.Context, in pods.Input, a pods.Action) error {
	// The worker of a pod with running containers must stay free for its probes and its status.
	if !in.Live() && (a.Kind == pods.StopSandbox || a.Kind == pods.RemoveContainers || a.Kind == pods.RemoveSandbox) {
		done, err := w.deps.teardownLimiter.acquire(ctx)
		if err != nil {
			return err
		}
		defer done()
	}
	switch a.Kind {
	case pods.Prepare:
		w.prepare(ctx, in)
	case pods.CreateSandbox:
		w.createSandbox(ctx, in.Pod, a)
	case pods.PullImage:
		w.pullImage(ctx, in.Pod, a, mustAwaitTagCheck(in, a.Container))
	case pods.StartContainer:
		w.startContainer(ctx, in, a)
	case pods.LimitPod:
		w.limitPod(in)
	case pods.Resize:
		w.resize(ctx, in, a.Container)
	case pods.ResizeVolume:
		w.resizeVolume(in, a.Volume)
	case pods.RunHooks:
		for _, s := range a.Stops {
			w.runHook(ctx, in, s)
		}
	case pods.StopContainers:
		for _, s := range a.Stops {
			w.stopContainer(ctx, in, s)
		}
	case pods.StopSandbox:
		if err := w.stopSandbox(ctx, a.SandboxID); err != nil {
			return err
		}
		w.lock(func() { w.known.StoppedBoxes[a.SandboxID] = true })
	case pods.RemoveContainers:
		for _, id := range a.IDs {
			if err := w.removeContainer(ctx, in, id); err != nil {
				return err
			}
		}
	case pods.RemoveSandbox:
		if err := w.deps.runtime.RemovePodSandbox(ctx, a.SandboxID); err != nil && !cri.IsNotFound(err) {
			return fmt.Errorf("remove sandbox %s: %w", a.SandboxID, err)
		}
	case pods.Cleanup:
		return w.cleanup(ctx)
	case pods.Delete:
		if err := w.deps.status.deletePod(ctx, in.Pod); err != nil {
			w.log.Warn("cannot delete the pod from the API; retrying", "err", err)
			w.reportSyncError(a.Kind.String(), err)
			d := w.backoff(pods.Delete, 10*time.Second)
			w.lock(func() { w.known.DeleteAfter = time.Now().Add(d) })
			return nil
		}
		w.succeeded(pods.Delete)
		// The watch tells when it is gone (finalizers may hold it); ask again if not.
		w.lock(func() { w.known.DeleteAfter = time.Now().Add(5 * time.Second) })
	default:
		return fmt.Errorf("transition %s has no action", a.Kind)
	}
	return nil
}

// stopSandbox ends a sandbox and takes its network down.
func (w *worker) stopSandbox(ctx context.Context, id string) error {
	err := w.deps.runtime.StopPodSandbox(ctx, id)
	if err == nil || cri.IsNotFound(err) {
		return nil
	}
	return killError{fmt.Errorf("stop sandbox %s: %w", id, err)}
}

func (w *worker) prepare(ctx context.Context, in pods.Input) {
	pod, limits := in.Pod, w.deps.limits.limitsOf(in.Pod, in.Observed)
	ctx, end, err := w.deps.fencing.BeginMount(ctx, pod)
	defer end()
	if err != nil {
		w.recordWarningEvent(pod, podfence.WaitingReason, err.Error())
	} else if err = podfiles.MakeDir(cri.LogDir(w.deps.logs.podLogsDir, w.ref)); err != nil {
		w.recordWarningEvent(pod, "FailedCreatePodContainer", "unable to create the pod's log directory: "+err.Error())
	}
	if err == nil {
		err = w.deps.cgroups.Ensure(pod.UID, cri.QOS(pod), limits)
		if err != nil {
			w.recordWarningEvent(pod, "FailedCreatePodContainer", "unable to ensure pod container exists: "+err.Error())
		}
	}
	if err == nil {
		living, done := w.whilePodLives(ctx)
		err = retryOnAuthorizationLag(living, func() error { return w.deps.parts.Prepare(living, pod) })
		var failure *parts.Failure
		var refused *parts.Refusal
		switch unfit := (*kind.NodeUnfitError)(nil); {
		case err == nil || living.Err() != nil:
		case errors.As(err, &unfit):
			w.fail(unfit.Reason, "Pod was rejected: "+err.Error(), 0)
			w.deps.events.pod(pod, v1.EventTypeWarning, unfit.Reason, err.Error())
		case errors.As(err, &refused):
			w.fail(refused.Reason, "Pod was rejected: "+err.Error(), 0)
			w.deps.events.pod(pod, v1.EventTypeWarning, refused.Reason, err.Error())
		case errors.As(err, &failure):
			w.recordWarningEvent(pod, failure.Reason, err.Error())
		default:
			w.recordWarningEvent(pod, "FailedMount", err.Error())
		}
		done()
	}
	if err != nil {
		w.log.Warn("cannot prepare the pod; retrying", "err", err)
		d := w.backoff(pods.Prepare, 15*time.Second)
		w.lock(func() { w.known.PrepareAfter = time.Now().Add(d) })
		return
	}
	w.succeeded(pods.Prepare)
	w.deps.fencing.Mounted(ctx, pod.UID)
	w.limits = limits
	w.lock(func() { w.known.Prepared, w.known.Cleaned, w.refreshed = true, false, time.Now() })
}

func (w *worker) createSandbox(ctx context.Context, pod *v1.Pod, a pods.Action) {
	id, err := w.runSandbox(ctx, pod, a.Attempt)
	if err != nil {
		if ctx.Err() != nil || w.life.Err() != nil {
			return
		}
		w.countUserNamespaceFailure()
		w.log.Warn("cannot create the sandbox; retrying", "err", err)
		d := w.backoff(pods.CreateSandbox, 20*time.Second)
		w.lock(func() {
			w.known.SandboxAfter = time.Now().Add(d)
			w.known.SandboxFailed++
			w.known.Prepared = false // its control group may be what has gone
		})
		return
	}
	w.succeeded(pods.CreateSandbox)
	w.log.Info("sandbox created", "sandbox", id, "attempt", a.Attempt)
	w.lock(func() { w.known.SandboxFailed, w.known.Cleaned = 0, false })
}

func (w *worker) runSandbox(ctx context.Context, pod *v1.Pod, attempt int) (string, error) {
	if w.deps.network.cni != nil && !pod.Spec.HostNetwork {
		if err := w.deps.network.checkReadyForNewSandbox(); err != nil {
			w.recordWarningEvent(pod, "NetworkNotReady", "network is not ready: "+err.Error())
			return "", fmt.Errorf("network is not ready: %w", err)
		}
	}
	handler, err := w.deps.env.runtimeHandler(ctx, pod)
	var users userns.Range
	if err == nil {
		users, err = w.allocateUserNamespace(ctx, pod, handler)
	}
	if err == nil {
		err = cri.CheckHostname(pod, w.deps.network.clusterDomain)
	}
	if err == nil {
		err = bandwidth.Check(pod) // the runtime reads them too, and refuses less clearly
	}
	if err != nil {
		w.recordWarningEvent(pod, "FailedCreatePodSandBox", "Failed to create pod sandbox: "+err.Error())
		return "", err
	}
	leased, end, err := w.deps.fencing.BeginStart(ctx, pod)
	if err != nil {
		w.recordWarningEvent(pod, podfence.WaitingReason, err.Error())
		return "", err
	}
	defer end()
	living, cancel := w.whilePodLives(leased)
	done, err := w.deps.sandboxCreationLimiter.acquire(living)
	cancel()
	if err != nil {
		return "", err
	}
	defer done()
	id, err := w.deps.runtime.RunPodSandbox(ctx, cri.SetSandboxUserNamespace(users, w.sandboxConfig(pod, attempt)), handler)
	if handler == "" { // Other handlers affect only the pods that ask for them.
		w.deps.sandboxFailures.Record(pod.UID, err)
	}
	if err != nil {
		w.recordWarningEvent(pod, "FailedCreatePodSandBox", "Failed to create pod sandbox: "+err.Error())
		return "", fmt.Errorf("create sandbox: %w", err)
	}
	return id, nil
}

// pullImage sees, aside, that a container's image and those it mounts as volumes
// are there.
func (w *worker) pullImage(ctx context.Context, pod *v1.Pod, a pods.Action, awaitsTagCheck bool) {
	c := containerOf(pod, a.Container)
	w.lock(func() { w.known.Pulling[a.Container] = true })
	w.aside(func() {
		workerCtx := ctx
		ctx, cancel := w.whilePodLives(ctx)
		defer cancel()
		var image string
		var got images.Outcome
		var err error
		secrets := w.deps.images.pullSecrets(ctx, pod)
		sandbox := func() *runtimeapi.PodSandboxConfig { return w.sandboxConfig(pod, 0) }
		for _, im := range append(w.deps.parts.MissingImages(pod, c), v1.ImageVolumeSource{Reference: c.Image, PullPolicy: c.ImagePullPolicy}) {
			image = im.Reference
			if got, err = w.deps.images.ensure(ctx, pod, c.Name, im, secrets, sandbox, awaitsTagCheck); err != nil {
				break
			}
			if got.IsCheckDue {
				w.checkTagLater(workerCtx, pod, containerImage{container: c.Name, image: image}, got)
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.known.Pulling, a.Container)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			w.holdImage(pod, c.Name, image, err)
		default:
			w.known.ImageReady[a.Container] = true
			w.images[a.Container] = got.Image
			if h := w.known.Holds[a.Container]; imageReason(h.Reason) {
				delete(w.known.Holds, a.Container)
				delete(w.failures, pods.PullImage)
			}
		}
	})
}

func imageReason(r string) bool {
	switch r {
	case "ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "ImageInspectError", "InvalidImageName":
		return true
	}
	return false
}

// holdImage notes that an image that a container needs is not there. w.mu is held.
func (w *worker) holdImage(pod *v1.Pod, container, image string, err error) {
	h := pods.Hold{Message: err.Error()}
	switch {
	case errors.Is(err, images.ErrNeverPull):
		h.Reason, h.Until = "ErrImageNeverPull", time.Now().Add(10*time.Second)
		w.deps.events.container(pod, container, v1.EventTypeWarning, "ErrImageNeverPull", fmt.Sprintf("Container image %q is not present with pull policy of Never", image))
		w.deps.events.container(pod, container, v1.EventTypeWarning, "Failed", "Error: ErrImageNeverPull")
	case errors.Is(err, images.ErrInvalidName):
		h.Reason, h.Until = "InvalidImageName", time.Now().Add(30*time.Second)
		w.deps.events.container(pod, container, v1.EventTypeWarning, "InspectFailed", fmt.Sprintf("Failed to apply default image tag %q: couldn't parse image name", image))
	case errors.Is(err, images.ErrInspect):
		h.Reason, h.Until = "ImageInspectError", time.Now().Add(5*time.Second)
		w.deps.events.container(pod, container, v1.EventTypeWarning, "Failed", "Error: ImageInspectError")
	default:
		n := w.failures[pods.PullImage]
		w.failures[pods.PullImage]++
		delay := min(10*time.Second<<min(n, 5), 5*time.Minute)
		h.Reason, h.Until = "ErrImagePull", time.Now().Add(delay)
		w.deps.events.container(pod, container, v1.EventTypeWarning, "Failed", fmt.Sprintf("Failed to pull image %q: %v", image, err))
		w.deps.events.container(pod, container, v1.EventTypeWarning, "Failed", "Error: ErrImagePull")
		// The attempt is told first, then that it waits for the next one.
		time.AfterFunc(2*time.Second, func() {
			w.mu.Lock()
			cur, ok := w.known.Holds[container]
			if ok && cur.Reason == "ErrImagePull" && cur.Until.Equal(h.Until) {
				cur.Reason, cur.Message = "ImagePullBackOff", fmt.Sprintf("Back-off pulling image %q: %s", image, h.Message)
				w.known.Holds[container] = cur
			}
			w.mu.Unlock()
			w.deps.events.container(pod, container, v1.EventTypeNormal, "BackOff", fmt.Sprintf("Back-off pulling image %q", image))
			w.poke()
		})
	}
	w.known.Holds[container] = h
}

// imagesArrived lets containers that wait for an image look again at once.
func (w *worker) imagesArrived() {
	w.mu.Lock()
	woken := false
	for name, h := range w.known.Holds {
		if imageReason(h.Reason) {
			h.Until = time.Time{}
			w.known.Holds[name] = h
			woken = true
		}
	}
	w.mu.Unlock()
	if woken {
		w.poke()
	}
}

func containerOf(pod *v1.Pod, name string) *v1.Container {
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	for i := range pod.Spec.EphemeralContainers {
		if c := v1.Container(pod.Spec.EphemeralContainers[i].EphemeralContainerCommon); c.Name == name {
			return &c
		}
	}
	return nil
}

func (w *worker) removeContainer(ctx context.Context, in pods.Input, id string) error {
	for _, c := range in.Containers {
		if c.ID == id {
			w.deps.logs.ended.KeepContainer(w.ref.UID, c)
		}
	}
	err := removeContainerAndTask(ctx, w.deps.runtime, id)
	if err != nil && !cri.IsNotFound(err) {
		return fmt.Errorf("remove container %s: %w", id, err)
	}
	w.deps.allocations.release(w.ref.UID, id)
	w.lock(func() { delete(w.known.Restarting, id) })
	for _, c := range in.Containers {
		if c.ID != id {
			continue
		}
		w.deps.logs.unlinkLog(w.ref, c.Name, id)
		if c.LogPath != "" {
			rotated, _ := filepath.Glob(c.LogPath + ".*")
			for _, f := range append(rotated, c.LogPath) {
				if err := os.Remove(f); err != nil && !errors.Is(err, os.ErrNotExist) {
					w.log.Warn("cannot delete the log of a removed container", "path", f, "err", err)
				}
			}
		}
	}
	return nil
}

func (w *worker) cleanup(ctx context.Context) error {
	if err := w.deps.parts.Release(ctx, w.ref.UID); err != nil {
		w.delayCleanup()
		return err
	}
	if err := w.deps.cgroups.Remove(w.ref.UID); err != nil {
		w.delayCleanup()
		return err
	}
	w.succeeded(pods.Cleanup)
	w.lock(func() { w.known.Cleaned, w.known.Prepared = true, false })
	return nil
}

func (w *worker) delayCleanup() {
	d := w.backoff(pods.Cleanup, 10*time.Second)
	w.lock(func() { w.known.PrepareAfter = time.Now().Add(d) })
}

func (w *worker) finish() error {
	w.deps.logs.unlinkLogs(w.ref)
	w.deps.logs.ended.KeepPod(w.ref.UID)
	if err := mounts.Remove(cri.LogDir(w.deps.logs.podLogsDir, w.ref)); err != nil {
		w.log.Warn("cannot delete the logs of a removed pod", "err", err)
	}
	if err := os.Remove(w.deps.terminations.path(w.ref.UID)); err != nil && !errors.Is(err, os.ErrNotExist) {
		w.log.Warn("cannot delete the termination record of a removed pod", "err", err)
	}
	w.log.Info("pod removed")
	return nil
}
