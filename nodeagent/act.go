package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/bandwidth"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/images"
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
	switch a.Kind {
	case pods.Prepare:
		w.prepare(ctx, in)
	case pods.CreateSandbox:
		w.createSandbox(ctx, in.Pod, a)
	case pods.PullImage:
		w.pullImage(ctx, in.Pod, a)
	case pods.StartContainer:
		w.startContainer(ctx, in, a)
	case pods.LimitPod:
		w.limitPod(in)
	case pods.Resize:
		w.resize(ctx, in, a.Container)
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
		if err := w.a.runtime.RemovePodSandbox(ctx, a.SandboxID); err != nil && !cri.IsNotFound(err) {
			return fmt.Errorf("remove sandbox %s: %w", a.SandboxID, err)
		}
	case pods.Cleanup:
		return w.cleanup(ctx)
	case pods.Delete:
		if err := w.a.status.Delete(ctx, in.Pod); err != nil {
			w.log.Warn("pod not deleted from the API, will try again", "err", err)
			w.stuck(err)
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
	err := w.a.runtime.StopPodSandbox(ctx, id)
	if err == nil || cri.IsNotFound(err) {
		return nil
	}
	return endError{fmt.Errorf("stop sandbox %s: %w", id, err)}
}

func (w *worker) prepare(ctx context.Context, in pods.Input) {
	pod, limits := in.Pod, w.a.limitsOf(in.Pod, in.Observed)
	err := podfiles.MakeDir(cri.LogDir(w.a.cfg.PodLogsDir, w.ref))
	if err != nil {
		w.warn(pod, "FailedCreatePodContainer", "unable to make the directory of its logs: "+err.Error())
	}
	if err == nil {
		err = w.a.cgroups.Ensure(pod.UID, cri.QOS(pod), limits)
		if err != nil {
			w.warn(pod, "FailedCreatePodContainer", "unable to ensure pod container exists: "+err.Error())
		}
	}
	if err == nil {
		living, done := w.whilePodLives(ctx)
		err = onceHeard(living, func() error { return w.a.parts.Prepare(living, pod) })
		var failure *parts.Failure
		var refused *parts.Refusal
		switch unfit := (*kind.Unfit)(nil); {
		case err == nil || living.Err() != nil:
		case errors.As(err, &unfit):
			w.fail(unfit.Reason, "Pod was rejected: "+err.Error(), 0)
			w.a.event(pod, v1.EventTypeWarning, unfit.Reason, err.Error())
		case errors.As(err, &refused):
			w.fail(refused.Reason, "Pod was rejected: "+err.Error(), 0)
			w.a.event(pod, v1.EventTypeWarning, refused.Reason, err.Error())
		case errors.As(err, &failure):
			w.warn(pod, failure.Reason, err.Error())
		default:
			w.warn(pod, "FailedMount", err.Error())
		}
		done()
	}
	if err != nil {
		w.log.Warn("pod not prepared, will try again", "err", err)
		d := w.backoff(pods.Prepare, 15*time.Second)
		w.lock(func() { w.known.PrepareAfter = time.Now().Add(d) })
		return
	}
	w.succeeded(pods.Prepare)
	w.limits = limits
	w.lock(func() { w.known.Prepared, w.known.Cleaned, w.refreshed = true, false, time.Now() })
}

func (w *worker) createSandbox(ctx context.Context, pod *v1.Pod, a pods.Action) {
	id, err := w.runSandbox(ctx, pod, a.Attempt)
	if err != nil {
		if ctx.Err() != nil || w.life.Err() != nil {
			return
		}
		w.notStarted()
		w.log.Warn("sandbox not created, will try again", "err", err)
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
	if w.a.cfg.Network != nil && !pod.Spec.HostNetwork {
		if err := w.a.admitSandbox(); err != nil {
			w.warn(pod, "NetworkNotReady", "network is not ready: "+err.Error())
			return "", fmt.Errorf("network is not ready: %w", err)
		}
	}
	handler, err := w.a.runtimeHandler(ctx, pod)
	var users userns.Range
	if err == nil {
		users, err = w.grantUsers(ctx, pod, handler)
	}
	if err == nil {
		err = cri.CheckHostname(pod, w.a.cfg.ClusterDomain)
	}
	if err == nil {
		err = bandwidth.Check(pod) // the runtime reads them too, and refuses less clearly
	}
	if err != nil {
		w.warn(pod, "FailedCreatePodSandBox", "Failed to create pod sandbox: "+err.Error())
		return "", err
	}
	living, cancel := w.whilePodLives(ctx)
	done, err := w.a.boxTurns.take(living)
	cancel()
	if err != nil {
		return "", err
	}
	defer done()
	id, err := w.a.runtime.RunPodSandbox(ctx, cri.SandboxIn(users, w.sandboxConfig(pod, attempt)), handler)
	if err != nil {
		w.warn(pod, "FailedCreatePodSandBox", "Failed to create pod sandbox: "+err.Error())
		return "", fmt.Errorf("create sandbox: %w", err)
	}
	return id, nil
}

// runtimeHandler is the handler of the pod's runtime class.
func (a *Agent) runtimeHandler(ctx context.Context, pod *v1.Pod) (string, error) {
	if pod.Spec.RuntimeClassName == nil || *pod.Spec.RuntimeClassName == "" {
		return "", nil
	}
	return recalling(a, pod, theHandler, func() (string, error) {
		rc, err := a.cfg.Client.NodeV1().RuntimeClasses().Get(ctx, *pod.Spec.RuntimeClassName, metav1.GetOptions{})
		if err != nil {
			return "", fmt.Errorf("runtime class %s: %w", *pod.Spec.RuntimeClassName, err)
		}
		return rc.Handler, nil
	})
}

// pullImage sees, aside, that a container's image and those it mounts as volumes
// are there.
func (w *worker) pullImage(ctx context.Context, pod *v1.Pod, a pods.Action) {
	c := containerOf(pod, a.Container)
	w.lock(func() { w.known.Pulling[a.Container] = true })
	w.aside(func() {
		ctx, cancel := w.whilePodLives(ctx)
		defer cancel()
		var image string
		var got *runtimeapi.Image
		var err error
		secrets := w.pullSecrets(ctx, pod)
		for _, im := range append(w.a.parts.MissingImages(pod, c), v1.ImageVolumeSource{Reference: c.Image, PullPolicy: c.ImagePullPolicy}) {
			image = im.Reference
			if got, err = w.ensureImage(ctx, pod, im, secrets); err != nil {
				break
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
			w.images[a.Container] = got
			if h := w.known.Holds[a.Container]; imageReason(h.Reason) {
				delete(w.known.Holds, a.Container)
				delete(w.failures, pods.PullImage)
			}
		}
	})
}

// importHeadStart is how long a missing image is expected from the archives that are being imported before it is pulled.
const importHeadStart = time.Minute

func (w *worker) ensureImage(ctx context.Context, pod *v1.Pod, im v1.ImageVolumeSource, secrets images.Secrets) (*runtimeapi.Image, error) {
	ensure := func() (images.Outcome, error) {
		return w.a.puller.Ensure(ctx, im.Reference, im.PullPolicy, secrets, w.sandboxConfig(pod, 0), func() {
			w.a.event(pod, v1.EventTypeNormal, "Pulling", fmt.Sprintf("Pulling image %q", im.Reference))
		})
	}
	importable := images.Policy(im.Reference, im.PullPolicy) != v1.PullAlways
	if importable {
		headStart, cancel := context.WithTimeout(ctx, importHeadStart)
		w.a.importer.Await(headStart, im.Reference)
		cancel()
	}
	began := time.Now()
	out, err := ensure()
	if err != nil && importable && w.a.importer.Await(ctx, im.Reference) {
		out, err = ensure()
	}
	if err != nil {
		return nil, err
	}
	msg := fmt.Sprintf("Container image %q already present on machine and can be accessed by the pod", im.Reference)
	if !out.Present {
		msg = fmt.Sprintf("Successfully pulled image %q in %s. Image size: %d bytes.", im.Reference, time.Since(began).Round(time.Millisecond), out.Image.GetSize())
	}
	w.a.event(pod, v1.EventTypeNormal, "Pulled", msg)
	return out.Image, nil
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
		w.a.event(pod, v1.EventTypeWarning, "ErrImageNeverPull", fmt.Sprintf("Container image %q is not present with pull policy of Never", image))
		w.a.event(pod, v1.EventTypeWarning, "Failed", "Error: ErrImageNeverPull")
	case errors.Is(err, images.ErrInvalidName):
		h.Reason, h.Until = "InvalidImageName", time.Now().Add(30*time.Second)
		w.a.event(pod, v1.EventTypeWarning, "InspectFailed", fmt.Sprintf("Failed to apply default image tag %q: couldn't parse image name", image))
	case errors.Is(err, images.ErrInspect):
		h.Reason, h.Until = "ImageInspectError", time.Now().Add(5*time.Second)
		w.a.event(pod, v1.EventTypeWarning, "Failed", "Error: ImageInspectError")
	default:
		n := w.failures[pods.PullImage]
		w.failures[pods.PullImage]++
		delay := min(10*time.Second<<min(n, 5), 5*time.Minute)
		h.Reason, h.Until = "ErrImagePull", time.Now().Add(delay)
		w.a.event(pod, v1.EventTypeWarning, "Failed", fmt.Sprintf("Failed to pull image %q: %v", image, err))
		w.a.event(pod, v1.EventTypeWarning, "Failed", "Error: ErrImagePull")
		// The attempt is told first, then that it waits for the next one.
		time.AfterFunc(2*time.Second, func() {
			w.mu.Lock()
			cur, ok := w.known.Holds[container]
			if ok && cur.Reason == "ErrImagePull" && cur.Until.Equal(h.Until) {
				cur.Reason, cur.Message = "ImagePullBackOff", fmt.Sprintf("Back-off pulling image %q: %s", image, h.Message)
				w.known.Holds[container] = cur
			}
			w.mu.Unlock()
			w.a.event(pod, v1.EventTypeNormal, "BackOff", fmt.Sprintf("Back-off pulling image %q", image))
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

func (w *worker) pullSecrets(ctx context.Context, pod *v1.Pod) (out images.Secrets) {
	out.AccountName = types.NamespacedName{Namespace: pod.Namespace, Name: pod.Spec.ServiceAccountName}
	out.Account = func(ctx context.Context, audience string) (*v1.ServiceAccount, string, error) {
		if pod.Spec.ServiceAccountName == "" {
			return nil, "", nil
		}
		ctx, cancel := context.WithTimeout(ctx, objectTimeout)
		defer cancel()
		sa, err := w.a.cfg.Client.CoreV1().ServiceAccounts(pod.Namespace).Get(ctx, pod.Spec.ServiceAccountName, metav1.GetOptions{})
		if err != nil {
			return nil, "", err
		}
		token, err := w.a.volumes.Tokens().Get(ctx, pod, audience, 0)
		return sa, token.Token, err
	}
	for _, r := range pod.Spec.ImagePullSecrets {
		s, err := w.a.objects.Secret(ctx, pod.Namespace, r.Name)
		if err != nil {
			w.a.event(pod, v1.EventTypeWarning, "FailedToRetrieveImagePullSecret", fmt.Sprintf("Unable to retrieve some image pull secrets (%s); attempting to pull the image may not succeed.", r.Name))
			if !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
				out.Away = append(out.Away, types.NamespacedName{Namespace: pod.Namespace, Name: r.Name})
			}
			continue
		}
		out.Read = append(out.Read, s)
	}
	return out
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
	err := w.a.runtime.RemoveContainer(ctx, id)
	if taskRemains(err) {
		if terr := freeTask(ctx, w.a.runtime.Conn(), id); terr != nil {
			err = errors.Join(err, terr)
		} else {
			err = w.a.runtime.RemoveContainer(ctx, id)
		}
	}
	if err != nil && !cri.IsNotFound(err) {
		return fmt.Errorf("remove container %s: %w", id, err)
	}
	w.a.allocations.release(w.ref.UID, id)
	w.lock(func() { delete(w.known.Restarting, id) })
	for _, c := range in.Containers {
		if c.ID != id {
			continue
		}
		w.a.unlinkLog(w.ref, c.Name, id)
		if c.LogPath != "" {
			rotated, _ := filepath.Glob(c.LogPath + ".*")
			for _, f := range append(rotated, c.LogPath) {
				if err := os.Remove(f); err != nil && !errors.Is(err, os.ErrNotExist) {
					w.log.Warn("log of a removed container left", "path", f, "err", err)
				}
			}
		}
	}
	return nil
}

func (w *worker) cleanup(ctx context.Context) error {
	if err := w.a.parts.Release(ctx, w.ref.UID); err != nil {
		w.delayCleanup()
		return err
	}
	if err := w.a.cgroups.Remove(w.ref.UID); err != nil {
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
	w.a.unlinkLogs(w.ref)
	if err := mounts.Remove(cri.LogDir(w.a.cfg.PodLogsDir, w.ref)); err != nil {
		w.log.Warn("logs of a removed pod left", "err", err)
	}
	if err := os.Remove(w.a.verdictFile(w.ref.UID)); err != nil && !errors.Is(err, os.ErrNotExist) {
		w.log.Warn("why a removed pod ended is left on the disk", "err", err)
	}
	w.log.Info("pod removed")
	return nil
}
