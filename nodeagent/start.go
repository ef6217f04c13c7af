package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	crierrors "k8s.io/cri-api/pkg/errors"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// reasonNoConfig is why a container waits for something that it is to get.
const reasonNoConfig = "CreateContainerConfigError"

// failedStart is a start that did not come to be, with its waiting reason.
type failedStart struct {
	reason string
	err    error
}

func (f *failedStart) Error() string { return f.reason + ": " + f.err.Error() }

func (f *failedStart) Unwrap() error { return f.err }

func (w *worker) sandboxConfig(pod *v1.Pod, attempt int) *runtimeapi.PodSandboxConfig {
	dns, err := w.deps.network.dnsConfig(pod)
	if err != nil {
		w.log.Warn("cannot read the host's resolver configuration", "err", err)
	}
	return cri.SandboxConfig(pod, cri.SandboxOptions{Attempt: attempt, CgroupParent: w.deps.cgroups.Parent(pod.UID, cri.QOS(pod)),
		LogsRoot: w.deps.logs.podLogsDir, DNS: dns, Domain: w.deps.network.clusterDomain, DefaultSysctls: w.deps.defaultSysctls})
}

// startContainer creates and starts a container and runs its postStart hook,
// aside.
func (w *worker) startContainer(ctx context.Context, in pods.Input, a pods.Action) {
	pod := in.Pod
	c := containerOf(pod, a.Container)
	var img *runtimeapi.Image
	w.lock(func() {
		img = w.images[a.Container]
		w.known.Starting[a.Container] = true
		delete(w.known.ImageReady, a.Container) // the next start checks anew
		delete(w.images, a.Container)
		if a.Crash != nil {
			w.known.Crashes[a.Container] = *a.Crash
		}
	})
	sb := in.ReadySandbox()
	w.aside(func() {
		id, err := w.start(ctx, pod, c, img, sb, in, a)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.known.Starting, a.Container)
		var f *failedStart
		switch {
		case ctx.Err() != nil:
		case err == nil:
			w.log.Info("container started", "container", a.Container, "id", id, "attempt", a.Attempt)
			delete(w.known.Holds, a.Container)
			delete(w.failures, pods.StartContainer)
			w.deps.metrics.starts.WithLabelValues("started").Inc()
			if !w.born.IsZero() {
				w.deps.metrics.toRunning.Observe(time.Since(w.born).Seconds())
				w.born = time.Time{}
			}
		case errors.As(err, &f):
			w.log.Warn("cannot start the container", "container", a.Container, "err", err)
			w.deps.metrics.starts.WithLabelValues("failed").Inc()
			n := w.failures[pods.StartContainer]
			w.failures[pods.StartContainer]++
			w.known.Holds[a.Container] = pods.Hold{Reason: f.reason, Message: f.err.Error(), Until: time.Now().Add(min(2*time.Second<<min(n, 5), 20*time.Second))}
		}
	})
}

func (w *worker) start(ctx context.Context, pod *v1.Pod, c *v1.Container, img *runtimeapi.Image, sb *pods.Sandbox, in pods.Input, a pods.Action) (string, error) {
	failed := func(reason, event string, err error) error {
		w.countUserNamespaceFailure()
		w.recordContainerWarning(pod, c.Name, "Failed", event+err.Error())
		return &failedStart{reason, err}
	}
	users, err := w.userNamespaceOf(pod)
	if err != nil {
		return "", failed(reasonNoConfig, "Error: ", err)
	}
	leased, end, err := w.deps.fencing.BeginStart(ctx, pod)
	if err != nil {
		w.recordWarningEvent(pod, podfence.WaitingReason, err.Error())
		return "", &failedStart{podfence.WaitingReason, err}
	}
	defer end()
	cfg, err := w.containerConfig(leased, pod, c, img, sb, in, a.Attempt)
	if err != nil && w.life.Err() != nil {
		return "", fmt.Errorf("pod is terminating: %w", err)
	}
	if errors.Is(err, crierrors.ErrImageVolumeMountFailed) {
		return "", failed("CreateContainerError", "Error: ", err)
	}
	if err != nil {
		return "", failed(reasonNoConfig, "Error: ", err)
	}
	cri.SetContainerUserNamespace(users, pod, c, cfg)
	if err := podfiles.MakeDir(filepath.Join(cri.LogDir(w.deps.logs.podLogsDir, w.ref), c.Name)); err != nil {
		return "", failed("CreateContainerError", "Error: ", err)
	}
	living, cancel := w.whilePodLives(leased)
	defer cancel()
	// Before its turn: one that waits for rules keeps nobody else waiting.
	err = w.deps.parts.Admit(living, pod, sb.IPs)
	if err != nil && w.life.Err() != nil {
		return "", fmt.Errorf("pod is terminating: %w", err)
	}
	if err != nil {
		return "", failed("CreateContainerError", "Error: ", err)
	}
	done, err := w.deps.containerCreationLimiter.acquire(living)
	if err != nil {
		return "", fmt.Errorf("pod is terminating: %w", err)
	}
	defer done()
	id, err := w.deps.runtime.CreateContainer(ctx, a.SandboxID, cfg, cri.SetSandboxUserNamespace(users, w.sandboxConfig(pod, int(sb.Attempt))))
	if err != nil {
		return "", failed("CreateContainerError", "Error: ", err)
	}
	r := cfg.Linux.Resources
	w.pins.appliedByContainer.Store(c.Name, appliedPinning{id, parts.Pinning{CPUs: r.CpusetCpus, Memory: r.CpusetMems, Exclusive: w.deps.parts.Pinning(pod, c.Name).Exclusive}})
	w.deps.allocations.hold(pod.UID, id, pods.Resources(pod, c))
	w.deps.events.container(pod, c.Name, v1.EventTypeNormal, "Created", "Container created")
	if err := w.restrictMounts(ctx, pod, c, id); err != nil {
		return id, failed("CreateContainerError", "Error: ", err)
	}
	if err := leased.Err(); err != nil {
		return id, err
	}
	if err := w.deps.runtime.StartContainer(ctx, id); err != nil {
		return id, failed("RunContainerError", "Error: ", cri.ExplainIDMapError(err))
	}
	done()
	end()
	w.deps.events.container(pod, c.Name, v1.EventTypeNormal, "Started", "Container started")
	w.deps.logs.linkLog(w.ref, c.Name, id, filepath.Join(cri.LogDir(w.deps.logs.podLogsDir, w.ref), cfg.LogPath))
	if c.Lifecycle != nil && c.Lifecycle.PostStart != nil {
		hctx, cancel := w.whilePodLives(ctx)
		defer cancel()
		if err := w.hook(hctx, pod, c, c.Lifecycle.PostStart, id, ipOf(pod, sb, w.deps.network)); err != nil && hctx.Err() == nil {
			w.deps.events.container(pod, c.Name, v1.EventTypeWarning, "FailedPostStartHook", "PostStartHook failed: "+err.Error())
			g := grace(pod)
			w.deps.events.container(pod, c.Name, v1.EventTypeNormal, "Killing", "FailedPostStartHook")
			if deadline := time.Now().Add(g); w.preStop(hctx, in, pods.StopOne{ID: id, Name: c.Name, Grace: g}) {
				g = max(time.Until(deadline), minStopGrace)
			}
			if hctx.Err() != nil {
				return id, fmt.Errorf("pod is terminating: %w", err) // The pod's own stop takes over, with its grace period.
			}
			if serr := w.deps.runtime.StopContainer(ctx, id, int64(g/time.Second)); serr != nil {
				err = errors.Join(err, serr)
			}
			return id, &failedStart{"PostStartHookError", err}
		}
	}
	return id, nil
}

func ipOf(pod *v1.Pod, sb *pods.Sandbox, network *podNetwork) string {
	ips := []string(nil)
	if sb != nil {
		ips = sb.IPs
	}
	if pod.Spec.HostNetwork {
		ips = network.hostIPs()
	}
	if len(ips) == 0 {
		return ""
	}
	return ips[0]
}

func (w *worker) containerConfig(ctx context.Context, pod *v1.Pod, c *v1.Container, img *runtimeapi.Image, sb *pods.Sandbox, in pods.Input, attempt int) (*runtimeapi.ContainerConfig, error) {
	facts := w.deps.env.facts(pod)
	facts.PodIPs = sb.IPs
	if pod.Spec.HostNetwork {
		facts.PodIPs = w.deps.network.hostIPs()
	}
	var err error
	if facts.Services, err = w.deps.env.linkedServices(pod, facts.Services); err != nil {
		return nil, err
	}
	vars, err := env.Of(ctx, pod, c, facts)
	if err != nil {
		return nil, err
	}
	byName := map[string]string{}
	for _, e := range vars {
		byName[e.Name] = e.Value
	}
	lookup := func(n string) (string, bool) { v, ok := byName[n]; return v, ok }
	living, done := w.whilePodLives(ctx)
	defer done()
	gets, err := w.collectContainerEdits(living, pod, c, lookup)
	if err != nil {
		return nil, err
	}
	if round := in.Round(pod); round > 0 {
		gets.Annotations[cri.AnnotationRound] = strconv.Itoa(round)
	}
	for _, e := range gets.Env { // a command may name them too
		if _, own := byName[e.Key]; !own {
			byName[e.Key] = string(e.Value)
		}
	}
	mounts := gets.Mounts
	if err := w.checkEphemeralContainer(pod, c); err != nil {
		return nil, err
	}
	if err := w.applyRecursiveReadOnlyMounts(ctx, pod, c, mounts); err != nil {
		return nil, err
	}
	own, err := w.ownMounts(pod, c, facts.PodIPs, mounts)
	if err != nil {
		return nil, err
	}
	mounts = append(mounts, own...)
	if err := w.deps.parts.MakeMountPoints(pod, c, mounts); err != nil {
		return nil, err
	}
	o := cri.ContainerOptions{
		Attempt: attempt, Image: img, Command: env.ExpandAll(c.Command, lookup), Args: env.ExpandAll(c.Args, lookup),
		Env: append(given(gets.Env), vars...), Mounts: mounts, Devices: gets.Devices, CDI: gets.CDI, Annotations: gets.Annotations, Host: w.deps.limits.host,
		SeccompRoot: w.deps.security.seccompRoot, AppArmor: w.deps.security.apparmor, Resources: w.deps.limits.containerResourcesWithPinning(pod, c, w.deps.parts.Pinning(pod, c.Name)),
	}
	for i := range pod.Spec.EphemeralContainers {
		if e := &pod.Spec.EphemeralContainers[i]; e.Name == c.Name && e.TargetContainerName != "" {
			t := in.Newest(e.TargetContainerName)
			if t == nil {
				return nil, fmt.Errorf("unable to find target container %s", e.TargetContainerName)
			}
			o.TargetID = t.ID
		}
	}
	cfg, err := cri.ContainerConfig(pod, c, o)
	if err != nil {
		return nil, err
	}
	w.deps.security.findSeccompProfile(cfg.Linux.SecurityContext.Seccomp, o.SeccompRoot)
	gets.Finish(cfg)
	cfg.Linux.SecurityContext.SupplementalGroups = w.deps.volumes.SupplementalGroups(pod, cfg.Linux.SecurityContext.SupplementalGroups)
	return cfg, nil
}

// securityProfiles describes the host's seccomp profiles and AppArmor support.
type securityProfiles struct {
	seccompRoot string
	kubeletPods string // see Config.KubeletPods
	apparmor    bool
}

// findSeccompProfile points a Localhost profile that is missing below root to kubelet's seccomp directory, if it is
// there. Add-ons such as the Security Profiles Operator install their profiles in that directory.
func (s *securityProfiles) findSeccompProfile(p *runtimeapi.SecurityProfile, root string) {
	name, local := strings.CutPrefix(p.GetLocalhostRef(), root)
	if !local || s.kubeletPods == "" {
		return
	}
	if _, err := os.Stat(p.LocalhostRef); !errors.Is(err, os.ErrNotExist) {
		return
	}
	other := filepath.Join(filepath.Dir(s.kubeletPods), "seccomp", name)
	if _, err := os.Stat(other); err == nil {
		p.LocalhostRef = other
	}
}

// given are variables of parts. They come first: what the pod itself says counts.
func given(env []*runtimeapi.KeyValue) []cri.EnvVar {
	out := make([]cri.EnvVar, 0, len(env))
	for _, e := range env {
		out = append(out, cri.EnvVar{Name: e.Key, Value: string(e.Value)})
	}
	return out
}

// ownMounts are the hosts file and the termination message, unless the
// container mounts something there itself.
func (w *worker) ownMounts(pod *v1.Pod, c *v1.Container, ips []string, mounts []*runtimeapi.Mount) ([]*runtimeapi.Mount, error) {
	taken := map[string]bool{}
	for _, m := range mounts {
		taken[m.ContainerPath] = true
	}
	var out []*runtimeapi.Mount
	if !taken["/etc/hosts"] {
		path, err := w.deps.network.writeHosts(pod, ips)
		if err != nil {
			return nil, err
		}
		out = append(out, &runtimeapi.Mount{ContainerPath: "/etc/hosts", HostPath: path, SelinuxRelabel: true})
	}
	if p := c.TerminationMessagePath; p != "" && !taken[p] {
		dir := filepath.Join(w.deps.volumes.PodDir(pod.UID), "containers", c.Name)
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return nil, err
		}
		path := filepath.Join(dir, strconv.FormatUint(uint64(rand.Uint32()), 16))
		// Any user of the container may leave the message.
		if err := os.WriteFile(path, nil, 0o666); err != nil {
			return nil, err
		}
		if err := os.Chmod(path, 0o666); err != nil {
			return nil, err
		}
		out = append(out, &runtimeapi.Mount{ContainerPath: p, HostPath: path, SelinuxRelabel: true})
	}
	return out, nil
}
