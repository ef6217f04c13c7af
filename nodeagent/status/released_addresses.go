package status

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// clearOrRestoreAddresses removes the addresses of a pod that has no sandbox and is not reported as finished, as after a
// reboot or a restore. Another pod may have them by now, and network policies would grant it this pod's access. Policies
// ignore finished pods, so it restores the last addresses of those.
func (c computer) clearOrRestoreAddresses(st *v1.PodStatus) {
	switch {
	case isTerminal(st.Phase):
		if st.PodIP == "" && len(c.in.LastIPs) > 0 {
			st.PodIP, st.PodIPs = c.in.LastIPs[0].IP, slices.Clone(c.in.LastIPs)
		}
	case !c.in.Pod.Spec.HostNetwork && c.in.Observed.ReadySandbox() == nil && !c.in.Observed.Live():
		st.PodIP, st.PodIPs = "", nil
	}
}
