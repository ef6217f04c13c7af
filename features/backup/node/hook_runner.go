package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

const (
	hookFailedReason  = "BackupHookFailed"
	hookOutputBytes   = 512
	pendingHookFormat = 1
	// killedExitCode is that of a hook whose container ends under it.
	killedExitCode = 137
	// The runtime reports the end of a container a moment after that of its hook.
	stopReportDelay, stopPollInterval = 2 * time.Second, 50 * time.Millisecond
)

var errContainerStopped = errors.New("its container is not running")

// Runtime is the part of the CRI that hooks use.
type Runtime interface {
	ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error)
	ListContainers(context.Context, *runtimeapi.ContainerFilter) ([]*runtimeapi.Container, error)
	ExecSync(ctx context.Context, id string, command []string, timeout time.Duration) (stdout, stderr []byte, err error)
}

// runningContainers returns the IDs of a pod's running containers by their names.
func runningContainers(ctx context.Context, runtime Runtime, pod types.UID) (map[string]string, error) {
	containers, err := runtime.ListContainers(ctx, &runtimeapi.ContainerFilter{
		State:         &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
		LabelSelector: map[string]string{ktypes.KubernetesPodUIDLabel: string(pod)},
	})
	if err != nil {
		return nil, fmt.Errorf("list the pod's containers: %w", err)
	}
	ids := map[string]string{}
	for _, container := range containers {
		ids[container.GetMetadata().GetName()] = container.Id
	}
	return ids, nil
}

// hookRunner runs hooks, and keeps the post hooks that have yet to run in a directory.
type hookRunner struct {
	dir     string
	runtime Runtime
	warn    func(pod *v1.Pod, reason, message string)
	// knownPods returns the pods of the node.
	knownPods func() []*v1.Pod
	budget    hookBudget
	// pods has a lock for each UID. A job holds it from the pre hook to the post hook.
	pods keyLocks
	// overdue has the errors of the post hooks that the last retry left, by the pod's UID.
	overdue atomic.Pointer[map[string]error]
}

// pendingHook is the file of a post hook that has yet to run.
type pendingHook struct {
	Format    int    `json:"format"`
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	hook
}

// exec runs a hook. finished is false if the hook could not start or was interrupted.
func (r *hookRunner) exec(ctx context.Context, pod *v1.Pod, phase string, h hook) (finished bool, err error) {
	name := fmt.Sprintf("the %s hook of pod %s/%s", phase, pod.Namespace, pod.Name)
	running, err := runningContainers(ctx, r.runtime, pod.UID)
	if err != nil {
		return false, fmt.Errorf("%s cannot start: %w", name, err)
	}
	if running[h.Container] == "" {
		return false, fmt.Errorf("%s cannot start, because %w (%s)", name, errContainerStopped, h.Container)
	}
	stdout, stderr, err := r.runtime.ExecSync(ctx, running[h.Container], h.Command, h.Timeout)
	if err == nil {
		return true, nil
	}
	if r.stoppedDuringHook(ctx, pod.UID, h.Container, running[h.Container], err) {
		return false, fmt.Errorf("%s was interrupted, because %w (%s)", name, errContainerStopped, h.Container)
	}
	if ctx.Err() != nil || !errors.Is(err, cri.ErrExecTimeout) && (cri.IsUnavailable(err) || cri.IsNotFound(err)) {
		return false, fmt.Errorf("%s was interrupted: %w", name, err)
	}
	// The output stays out of the error, which is stored unencrypted in the set's manifest.
	output := bytes.TrimSpace(append(stdout, stderr...))
	r.warn(pod, hookFailedReason, fmt.Sprintf("The %s hook failed: %v; output: %q", phase, err, output[max(0, len(output)-hookOutputBytes):]))
	return true, fmt.Errorf("%s failed: %.300s: see `kubectl describe pod -n %s %s`", name, err, pod.Namespace, pod.Name)
}

// stoppedDuringHook reports whether the container with the given name and ID has ended, and so caused a hook's error.
func (r *hookRunner) stoppedDuringHook(ctx context.Context, pod types.UID, name, id string, hookErr error) bool {
	exit, exited := errors.AsType[*cri.ExitError](hookErr)
	if exited && exit.Code != killedExitCode || errors.Is(hookErr, cri.ErrExecTimeout) {
		return false
	}
	for started := time.Now(); ; {
		running, err := runningContainers(ctx, r.runtime, pod)
		if err != nil {
			return false
		}
		if running[name] != id {
			return true
		}
		if time.Since(started) > stopReportDelay || !delay.Sleep(ctx, stopPollInterval) {
			return false
		}
	}
}

func (r *hookRunner) path(pod types.UID) string { return filepath.Join(r.dir, string(pod)+".json") }

func (r *hookRunner) savePending(pod *v1.Pod, post hook) error {
	content, err := json.Marshal(pendingHook{Format: pendingHookFormat, Namespace: pod.Namespace, Pod: pod.Name, hook: post})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(r.path(pod.UID), bytes.NewReader(content), 0o600)
}

// runPending runs a pod's saved post hook, if there is one. The caller holds the pod's lock.
func (r *hookRunner) runPending(ctx context.Context, uid types.UID) error {
	content, err := os.ReadFile(r.path(uid))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var pending pendingHook
	if json.Unmarshal(content, &pending) != nil || pending.Format != pendingHookFormat {
		return fmt.Errorf("%s is damaged or has a later format: run the pod's post hook manually and delete the file", r.path(uid))
	}
	pod := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pending.Namespace, Name: pending.Pod, UID: uid}}
	finished, err := r.exec(ctx, pod, "post", pending.hook)
	if finished || r.isGone(ctx, uid) {
		err = errors.Join(err, os.Remove(r.path(uid)))
	}
	return err
}

// isGone reports whether a pod will never run again.
func (r *hookRunner) isGone(ctx context.Context, pod types.UID) bool {
	if slices.ContainsFunc(r.knownPods(), func(known *v1.Pod) bool { return known.UID == pod && hasEnded(known) }) {
		return true
	}
	sandboxes, err := r.runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: map[string]string{ktypes.KubernetesPodUIDLabel: string(pod)}})
	return err == nil && len(sandboxes) == 0
}

// retryPending runs the post hooks that are left after a restart of noded, containerd or a container.
func (r *hookRunner) retryPending(ctx context.Context) {
	entries, _ := os.ReadDir(r.dir) // The directory is missing until the first hook.
	overdue := map[string]error{}
	defer r.overdue.Store(&overdue)
	for _, entry := range entries {
		uid := strings.TrimSuffix(entry.Name(), ".json")
		if unlock, other := r.pods.tryLock(nil, uid); other == nil {
			err := r.runPending(ctx, types.UID(uid))
			if _, statErr := os.Stat(r.path(types.UID(uid))); err != nil && statErr == nil {
				overdue[uid] = err
			}
			unlock()
		}
	}
}
