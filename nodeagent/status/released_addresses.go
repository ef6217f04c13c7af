package status

import v1 "k8s.io/api/core/v1"

// clearReleasedAddresses removes the addresses of a pod that waits for a sandbox, as after a reboot or a restore. Another
// pod may have them by now, and network policies would grant it this pod's access. Policies ignore finished pods, so those
// keep their addresses.
func (c computer) clearReleasedAddresses(st *v1.PodStatus) {
	if !isTerminal(st.Phase) && !c.in.Pod.Spec.HostNetwork && c.in.Observed.ReadySandbox() == nil && !c.in.Observed.Live() {
		st.PodIP, st.PodIPs = "", nil
	}
}
