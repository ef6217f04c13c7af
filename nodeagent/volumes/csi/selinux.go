package csi

import (
	"fmt"

	"github.com/opencontainers/selinux/go-selinux"
	"github.com/opencontainers/selinux/go-selinux/label"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
)

// seLinuxLabel returns the label to mount a volume with, which avoids relabeling each file. It is empty if SELinux is
// disabled, the driver does not set seLinuxMount, or the pod sets no level or requests recursive relabeling.
func seLinuxLabel(csiDriver *storagev1.CSIDriver, v volume) (string, error) {
	if v.rawBlock || csiDriver == nil || csiDriver.Spec.SELinuxMount == nil || !*csiDriver.Spec.SELinuxMount || !selinux.GetEnabled() {
		return "", nil
	}
	sc := v.Pod.Spec.SecurityContext
	if sc != nil && sc.SELinuxChangePolicy != nil && *sc.SELinuxChangePolicy == v1.SELinuxChangePolicyRecursive {
		return "", nil
	}
	o := seLinuxOptions(v.Pod, v.Name)
	if o == nil || o.Level == "" {
		return "", nil
	}
	var args []string
	for k, s := range map[string]string{"user": o.User, "role": o.Role, "type": o.Type, "level": o.Level} {
		if s != "" {
			args = append(args, k+":"+s)
		}
	}
	_, fileLabel, err := label.InitLabels(args)
	if err != nil {
		return "", fmt.Errorf("SELinux label for volume %s: %w", v.name, err)
	}
	return fileLabel, nil
}

// seLinuxOptions returns the SELinux options of the containers that mount the volume. It returns nil if any has none or
// they differ.
func seLinuxOptions(pod *v1.Pod, volume string) *v1.SELinuxOptions {
	var podOptions *v1.SELinuxOptions
	if pod.Spec.SecurityContext != nil {
		podOptions = pod.Spec.SecurityContext.SELinuxOptions
	}
	var out *v1.SELinuxOptions
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for _, c := range list {
			for _, m := range c.VolumeMounts {
				if m.Name != volume {
					continue
				}
				o := podOptions
				if c.SecurityContext != nil && c.SecurityContext.SELinuxOptions != nil {
					o = c.SecurityContext.SELinuxOptions
				}
				if o == nil || out != nil && *out != *o {
					return nil
				}
				out = o
			}
		}
	}
	return out
}

// contextMountOption returns the mount option that applies an SELinux label.
func contextMountOption(label string) string { return fmt.Sprintf("context=%q", label) }
