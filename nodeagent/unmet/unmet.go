// Package unmet detects pod settings that this node does not support, so that nothing the API accepted is silently
// ignored. A pod is rejected if its security or meaning depends on the setting, with kubelet's reason where there is
// one. Other settings cause a warning.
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

// Host describes the capabilities of a host and its runtime.
type Host struct {
	AppArmor bool
	// Declared are the features that the Node declares.
	Declared []string
	// GroupsPolicy reports whether the runtime supports supplementalGroupsPolicy. It is called only for pods that need
	// it.
	GroupsPolicy func() bool
	Sysctls      Sysctls
}

// Refusal is the status reason and message of a rejected pod.
type Refusal struct{ Reason, Message string }

// Refuse returns why the pod must be rejected on this host, or nil.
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
	if err := checkAppArmor(pod, h.AppArmor); err != nil {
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
	if fields := unsupportedFields(pod); len(fields) > 0 {
		return &Refusal{"PodFeatureUnsupported", "Pod uses fields that this node does not support: " + strings.Join(fields, ", ")}
	}
	return nil
}

func checkAppArmor(pod *v1.Pod, enabled bool) error {
	var podProfile *v1.AppArmorProfile
	if pod.Spec.SecurityContext != nil {
		podProfile = pod.Spec.SecurityContext.AppArmorProfile
	}
	for _, c := range pods.Containers(pod) {
		p := podProfile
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

// HasSELinuxOptions reports whether the pod or one of its containers requests an SELinux label.
func HasSELinuxOptions(pod *v1.Pod) bool {
	isSet := func(o *v1.SELinuxOptions) bool { return o != nil && *o != v1.SELinuxOptions{} }
	found := pod.Spec.SecurityContext != nil && isSet(pod.Spec.SecurityContext.SELinuxOptions)
	for _, c := range pods.Containers(pod) {
		found = found || c.SecurityContext != nil && isSet(c.SecurityContext.SELinuxOptions)
	}
	return found
}

// UserNamespace returns an error if a runtime handler does not support user namespaces. The handler "" is the runtime's
// default.
func UserNamespace(st *runtimeapi.StatusResponse, handler string) error {
	const cannot = "can't set `spec.hostUsers: false`, "
	i := slices.IndexFunc(st.GetRuntimeHandlers(), func(h *runtimeapi.RuntimeHandler) bool { return h.Name == handler })
	switch {
	case i >= 0 && st.RuntimeHandlers[i].GetFeatures().GetUserNamespaces():
		return nil
	case handler == "" || len(st.GetRuntimeHandlers()) == 0:
		return errors.New(cannot + "runtime does not support user namespaces: upgrade the node to containerd 2.0 and runc 1.2 or later, or run the pod on another node")
	case i < 0:
		return fmt.Errorf(cannot+"containerd has no RuntimeClass handler %q: add it to containerd's configuration, or use another RuntimeClass", handler)
	}
	return fmt.Errorf(cannot+"RuntimeClass handler %q does not support user namespaces: its OCI runtime must support ID-mapped mounts, as runc 1.2 and later do; or use another RuntimeClass", handler)
}
