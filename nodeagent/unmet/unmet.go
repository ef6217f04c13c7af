// Package unmet finds what a pod asks for and does not get on this node, so that
// nothing that the API accepted is dropped in silence. A pod whose security or meaning
// hangs on it is refused, with kubelet's reasons where kubelet has them; of the rest
// its user is told.
package unmet

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	declared "k8s.io/component-helpers/nodedeclaredfeatures"
	"k8s.io/component-helpers/nodedeclaredfeatures/features"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Host is what a host and its runtime can.
type Host struct {
	AppArmor bool
	// Declared are the features that the Node declares.
	Declared []string
	// GroupsPolicy says whether the runtime knows supplementalGroupsPolicy. It is
	// called only for pods that need it.
	GroupsPolicy func() bool
	Sysctls      Sysctls
}

// Refusal is why a pod cannot run as it asks to, as kubectl shows it.
type Refusal struct{ Reason, Message string }

// Refuse returns why the pod is not admitted, nil if nothing is against it.
func Refuse(pod *v1.Pod, h Host) *Refusal {
	sc := pod.Spec.SecurityContext
	if sc != nil && sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == v1.SupplementalGroupsPolicyStrict && !h.GroupsPolicy() {
		return &Refusal{"SupplementalGroupsPolicyNotSupported", "SupplementalGroupsPolicy=Strict is not supported in this node"}
	}
	if sc != nil {
		for _, s := range sc.Sysctls {
			if err := h.Sysctls.check(s.Name, &pod.Spec); err != nil {
				return &Refusal{"SysctlForbidden", "forbidden sysctl: " + err.Error()}
			}
		}
	}
	if err := appArmor(pod, h.AppArmor); err != nil {
		return &Refusal{"AppArmor", "Cannot enforce AppArmor: " + err.Error()}
	}
	var missing []string
	for _, f := range features.AllFeatures {
		if !slices.Contains(h.Declared, f.Name()) && f.InferForScheduling(&declared.PodInfo{Spec: &pod.Spec, Status: &pod.Status}) {
			missing = append(missing, f.Name())
		}
	}
	if len(missing) > 0 {
		return &Refusal{"PodFeatureUnsupported", "Pod requires node features that are not available: " + strings.Join(missing, ", ")}
	}
	if fields := notDone(pod); len(fields) > 0 {
		return &Refusal{"PodFeatureUnsupported", "Pod asks for what this node does not do: " + strings.Join(fields, ", ")}
	}
	return nil
}

func appArmor(pod *v1.Pod, enabled bool) error {
	var whole *v1.AppArmorProfile
	if pod.Spec.SecurityContext != nil {
		whole = pod.Spec.SecurityContext.AppArmorProfile
	}
	for _, c := range pods.Containers(pod) {
		p := whole
		if c.SecurityContext != nil && c.SecurityContext.AppArmorProfile != nil {
			p = c.SecurityContext.AppArmorProfile
		}
		if p == nil || p.Type == v1.AppArmorProfileTypeUnconfined {
			continue
		}
		if !enabled {
			return fmt.Errorf("AppArmor is not enabled on the host")
		}
		if p.Type == v1.AppArmorProfileTypeLocalhost && (p.LocalhostProfile == nil || strings.TrimSpace(*p.LocalhostProfile) == "") {
			return fmt.Errorf("container %s names no profile", c.Name)
		}
	}
	return nil
}

// Labelled says whether the pod, or a container of it, asks for a label of SELinux.
func Labelled(pod *v1.Pod) bool {
	asks := func(o *v1.SELinuxOptions) bool { return o != nil && *o != v1.SELinuxOptions{} }
	some := pod.Spec.SecurityContext != nil && asks(pod.Spec.SecurityContext.SELinuxOptions)
	for _, c := range pods.Containers(pod) {
		some = some || c.SecurityContext != nil && asks(c.SecurityContext.SELinuxOptions)
	}
	return some
}

// UserNamespace returns why a runtime with this status makes no user namespaces by a handler; "" is its default one.
func UserNamespace(st *runtimeapi.StatusResponse, handler string) error {
	const cannot = "can't set `spec.hostUsers: false`, "
	i := slices.IndexFunc(st.GetRuntimeHandlers(), func(h *runtimeapi.RuntimeHandler) bool { return h.Name == handler })
	switch {
	case i >= 0 && st.RuntimeHandlers[i].GetFeatures().GetUserNamespaces():
		return nil
	case handler == "" || len(st.GetRuntimeHandlers()) == 0:
		return errors.New(cannot + "runtime does not support user namespaces: give the node containerd 2.0 and runc 1.2 or newer ones, or the pod another node")
	case i < 0:
		return fmt.Errorf(cannot+"containerd has no RuntimeClass handler %q: add it to its configuration, or give the pod another class", handler)
	}
	return fmt.Errorf(cannot+"RuntimeClass handler %q does not support user namespaces: its program must map the IDs of mounts, as runc does from 1.2 on; or give the pod another class", handler)
}
