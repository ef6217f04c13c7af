package pods

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// MissingExitCode is reported for a container that ran and that the runtime no longer has, as kubelet does.
const MissingExitCode = 137

// containerMissingFromRuntime reports whether the pod's status says that a container has run while the runtime has no instance of it, and
// returns the exit code to assume. That happens after a snapshot restore, a reinstallation of the host or `crictl rm`.
func (m *machine) containerMissingFromRuntime(name string) (exit int32, ok bool) {
	if m.in.Newest(name) != nil {
		return 0, false
	}
	st := &m.in.Pod.Status
	for _, list := range [][]v1.ContainerStatus{st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses} {
		for i := range list {
			if s := &list[i]; s.Name == name {
				return ReportedExit(s)
			}
		}
	}
	return 0, false
}

// ReportedExit returns the exit code to assume for a container of which only its status is left. ok is false if the
// status does not say that the container has run.
func ReportedExit(s *v1.ContainerStatus) (exit int32, ok bool) {
	switch last := s.LastTerminationState.Terminated; {
	case s.State.Terminated != nil:
		return s.State.Terminated.ExitCode, true
	case s.State.Waiting != nil && last != nil && last.ExitCode != 0:
		return last.ExitCode, true
	}
	return MissingExitCode, s.State.Running != nil || s.ContainerID != ""
}

// containerPermanentlyMissing reports whether a main container is missing and its policy forbids another start.
func (m *machine) containerPermanentlyMissing(c *v1.Container) bool {
	exit, ok := m.containerMissingFromRuntime(c.Name)
	return ok && Final(m.in.Pod, c, exit)
}

// mayRecreateSandbox reports whether a pod that has no containers in the runtime may get a new sandbox.
func (m *machine) mayRecreateSandbox() bool {
	pod := m.in.Pod
	if pod.Spec.RestartPolicy != v1.RestartPolicyNever {
		return !m.worked()
	}
	ran, restarts := false, false
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if exit, ok := m.containerMissingFromRuntime(c.Name); ok {
			// Neither a completed init container nor a sidecar is a reason to run the pod.
			over := i < len(pod.Spec.InitContainers) && (Restartable(&c) || exit == 0)
			ran, restarts = true, restarts || !over && byPolicy(pod, &c, exit)
		}
	}
	return !ran || restarts
}
