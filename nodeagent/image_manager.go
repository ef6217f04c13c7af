package nodeagent

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/sandboxcheck"
	"github.com/tripod-cluster/tripod/nodeagent/tokens"
)

// imageManager imports, pulls and garbage-collects container images.
type imageManager struct {
	importer         *images.Importer
	puller           *images.Puller
	garbageCollector *images.Collector
	runtime          *cri.Client
	events           *eventRecorder
	log              *slog.Logger

	// containerd's configuration decides which sandbox image is needed.
	runtimeSettings *containerdinfo.Reader
	sandboxChecker  *sandboxcheck.Checker

	// The sources of registry credentials.
	client      kubernetes.Interface
	secretCache *objects
	tokens      *tokens.Source

	// Garbage collection keeps the images that these fields refer to.
	sandboxImage        string
	volumeImages        func() []string
	allPods, activePods func() []*v1.Pod
}

// importWaitBeforePull is how long a pull waits for a running archive import to provide the image.
const importWaitBeforePull = time.Minute

// ensure makes an image available according to its pull policy, and waits for a running import that may provide it.
// sandbox returns the sandbox configuration for a pull. awaitsTagCheck is the result of mustAwaitTagCheck.
func (m *imageManager) ensure(
	ctx context.Context, pod *v1.Pod, container string, im v1.ImageVolumeSource, secrets images.Secrets,
	sandbox func() *runtimeapi.PodSandboxConfig, awaitsTagCheck bool,
) (images.Outcome, error) {
	use := containerImage{container: container, image: im.Reference}
	ensure := func() (images.Outcome, error) {
		return m.puller.Ensure(ctx, im.Reference, im.PullPolicy, secrets, sandbox(), m.pullingEvent(pod, use))
	}
	importable := images.Policy(im.Reference, im.PullPolicy) != v1.PullAlways
	if importable {
		headStart, cancel := context.WithTimeout(ctx, importWaitBeforePull)
		m.importer.Await(headStart, im.Reference)
		cancel()
	}
	began := time.Now()
	out, err := ensure()
	if err != nil && importable && m.importer.Await(ctx, im.Reference) {
		out, err = ensure()
	}
	if err != nil {
		return images.Outcome{}, err
	}
	if out.IsCheckDue && awaitsTagCheck {
		out, err = m.awaitTagCheck(ctx, pod, use, out, func(cached images.Outcome) images.Outcome {
			return m.puller.PullRestored(ctx, im.Reference, cached, secrets, sandbox(), m.pullingEvent(pod, use))
		})
		if err != nil {
			return images.Outcome{}, err
		}
	}
	m.reportRestoreError(pod, use, out)
	msg := fmt.Sprintf("Container image %q already present on machine and can be accessed by the pod", im.Reference)
	if !out.Present {
		msg = fmt.Sprintf("Successfully pulled image %q in %s. Image size: %d bytes.", im.Reference, time.Since(began).Round(time.Millisecond), out.Image.GetSize())
	}
	m.events.container(pod, container, v1.EventTypeNormal, "Pulled", msg)
	return out, nil
}

// pullingEvent returns a function that records the beginning of a pull.
func (m *imageManager) pullingEvent(pod *v1.Pod, use containerImage) func() {
	return func() {
		m.events.container(pod, use.container, v1.EventTypeNormal, "Pulling", fmt.Sprintf("Pulling image %q", use.image))
	}
}

// pullSecrets collects the registry credentials of a pod. Secrets that are temporarily unavailable are listed by name.
func (m *imageManager) pullSecrets(ctx context.Context, pod *v1.Pod) (out images.Secrets) {
	out.AccountName = types.NamespacedName{Namespace: pod.Namespace, Name: pod.Spec.ServiceAccountName}
	out.Account = func(ctx context.Context, audience string) (*v1.ServiceAccount, string, error) {
		if pod.Spec.ServiceAccountName == "" {
			return nil, "", nil
		}
		ctx, cancel := context.WithTimeout(ctx, objectTimeout)
		defer cancel()
		sa, err := m.client.CoreV1().ServiceAccounts(pod.Namespace).Get(ctx, pod.Spec.ServiceAccountName, metav1.GetOptions{})
		if err != nil {
			return nil, "", err
		}
		token, err := m.tokens.Get(ctx, pod, audience, 0)
		return sa, token.Token, err
	}
	for _, r := range pod.Spec.ImagePullSecrets {
		s, err := m.secretCache.Secret(ctx, pod.Namespace, r.Name)
		if err != nil {
			m.events.pod(pod, v1.EventTypeWarning, "FailedToRetrieveImagePullSecret", fmt.Sprintf("Unable to retrieve some image pull secrets (%s); attempting to pull the image may not succeed.", r.Name))
			if !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
				out.Away = append(out.Away, types.NamespacedName{Namespace: pod.Namespace, Name: r.Name})
			}
			continue
		}
		out.Read = append(out.Read, s)
	}
	return out
}

// collectGarbage removes unused images: all of them, or as many as needed to free space on a disk that is filling up.
func (m *imageManager) collectGarbage(ctx context.Context, all bool) {
	list, err := m.runtime.ListContainers(ctx, nil)
	if err != nil {
		return
	}
	keep := m.importer.Names()
	keep[m.sandboxImage] = true
	if settings, err := m.runtimeSettings.Read(ctx); err == nil && settings.SandboxImage != "" {
		keep[images.NameOf(settings.SandboxImage)] = true
	}
	for _, id := range m.volumeImages() {
		keep[id] = true
	}
	users := m.allPods()
	if all {
		users = m.activePods()
	}
	for _, p := range users { // Include pods that currently have no container.
		for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
			keep[images.NameOf(c.Image)] = true
		}
	}
	collect := m.garbageCollector.Collect
	if all {
		collect = m.garbageCollector.CollectAll
	}
	n, err := collect(ctx, list, keep)
	if err != nil && ctx.Err() == nil {
		m.log.Warn("cannot remove unused images", "err", err)
	}
	if n > 0 {
		m.log.Info("unused images removed", "count", n)
	}
	if err := m.puller.Pulled.Prune(ctx, m.runtime); err != nil && ctx.Err() == nil {
		m.log.Warn("cannot prune the image pull records", "err", err)
	}
}

// removeAllUnused removes every unused image, unless an import is running. It reports whether it ran.
func (m *imageManager) removeAllUnused(ctx context.Context) bool {
	return m.importer.Between(func() { m.collectGarbage(ctx, true) })
}
