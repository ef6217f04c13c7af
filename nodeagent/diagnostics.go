package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/internal/sandboxcheck"
)

// StaticProblems describes invalid static pod manifests and mirror pods that cannot be synced.
func (a *Agent) StaticProblems() []string {
	return slices.Concat(a.statics.manifestErrors(), a.mirrors.Problems())
}

// OfflinePodCount returns how many pods run from their checkpoints because the control plane has not been reached.
func (a *Agent) OfflinePodCount() int {
	return len(slices.DeleteFunc(a.workers.pods.all(), func(p *v1.Pod) bool { return !checkpoint.Offline(p) }))
}

// Pressures describes the pressure conditions reported in the Node's status, and how much of each resource is free now.
func (a *Agent) Pressures() []string { return a.node.Pressures() }

// Node returns the whole Node as the API last reported it. It has no UID before it is registered, and must not be modified.
func (a *Agent) Node() *v1.Node { return a.node.Node() }

// SetCriticalProblem publishes a problem in the Node's Ready condition, which stays true. An empty message withdraws it.
func (a *Agent) SetCriticalProblem(message string) { a.node.SetCriticalProblem(message) }

// ImageDirs returns the runtime's image directories. It is empty until the runtime has reported them.
func (a *Agent) ImageDirs() []string { return a.node.ImageDirs() }

// ImageProblems describes the image archives that cannot be imported.
func (a *Agent) ImageProblems() []string { return a.images.importer.Problems() }

// RegistrationError returns why the last attempt to register the Node failed, or nil.
func (a *Agent) RegistrationError() error { return a.node.Absent() }

// CgroupDriverMismatch describes the problem and its fix if the runtime and the agent use different cgroup drivers.
// Otherwise it returns "".
func (a *Agent) CgroupDriverMismatch(ctx context.Context) string {
	theirs, ours := cri.CgroupDriver(ctx, a.runtime), a.CgroupDriver()
	if theirs == "" || theirs == string(ours) {
		return ""
	}
	return fmt.Sprintf("containerd's cgroup driver is %s and noded's is %s, so containers do not start, or escape the limits of their pod: "+
		"set SystemdCgroup = %v in containerd's configuration, or cgroupDriver: %[1]s in noded.yaml", theirs, ours, ours == cgroups.Systemd)
}

// RuntimeSettings returns containerd's effective settings.
func (a *Agent) RuntimeSettings(ctx context.Context) (containerdinfo.Settings, error) {
	return a.images.runtimeSettings.Read(ctx)
}

// SandboxProblem describes why containerd cannot start any pod sandbox. It returns "" if no such problem is known. pending
// means that an import or a pull is running that may resolve it.
func (a *Agent) SandboxProblem(ctx context.Context) (problem string, pending bool) {
	if err := a.checkSandboxes(ctx); err != nil {
		return err.Error(), errors.Is(err, sandboxcheck.ErrPending)
	}
	return "", false
}

// SandboxFailures describes the last error if the sandboxes of several pods in a row have failed. Otherwise it returns "".
func (a *Agent) SandboxFailures() string { return a.workers.deps.sandboxFailures.Problem() }

// canStartPods is the agent's part of the Node's Ready condition.
func (a *Agent) canStartPods() error {
	if err := a.fencing.Ready(); err != nil {
		return err
	}
	return a.loop.canSync()
}

func (a *Agent) checkSandboxes(ctx context.Context) error {
	if err := a.images.sandboxChecker.Check(ctx); err != nil {
		return err
	}
	return a.sandboxProber.Err()
}
