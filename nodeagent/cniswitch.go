package nodeagent

import "github.com/tripod-cluster/tripod/nodeagent/pods"

// SwitchingNetwork is a Network that can change its CNI while pods run.
type SwitchingNetwork interface {
	// AdmitSandbox returns why no sandbox may be created on the pod network now, or nil. Unlike Ready, it does not
	// affect the Node's condition.
	AdmitSandbox() error
	// SandboxOutdated reports whether a sandbox belongs to a previous CNI or pod CIDR and must be recreated. Call
	// Agent.RecheckSandboxes when it becomes true for a sandbox.
	SandboxOutdated(id string) bool
}

// RecheckSandboxes makes every pod's worker look at its sandbox again. It does not block.
func (a *Agent) RecheckSandboxes() { a.workers.WakeAll() }

// checkReadyForNewSandbox returns why the pod network cannot take a new sandbox, or nil.
func (pn *podNetwork) checkReadyForNewSandbox() error {
	if err := pn.cni.Ready(); err != nil {
		return err
	}
	if n, ok := pn.cni.(SwitchingNetwork); ok {
		return n.AdmitSandbox()
	}
	return nil
}

// markOutdatedSandboxesNotReady marks the sandboxes of a previous CNI or pod CIDR as not ready. The pod's containers are
// then stopped with their grace period, and started in a new sandbox according to their restart policy.
func (pn *podNetwork) markOutdatedSandboxesNotReady(sandboxes []pods.Sandbox) {
	n, ok := pn.cni.(SwitchingNetwork)
	for i := range sandboxes {
		if ok && n.SandboxOutdated(sandboxes[i].ID) {
			sandboxes[i].Ready = false
		}
	}
}
