package cri

import (
	"fmt"
	"path"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// RecursiveReadOnly sets which of a container's mounts are read-only with all that is
// mounted below them. supported says whether the runtime can; it is called only if a
// mount asks for it. The error is of a mount that would stay writable there.
func RecursiveReadOnly(c *v1.Container, mounts []*runtimeapi.Mount, supported func() (bool, error)) error {
	for _, vm := range c.VolumeMounts {
		if vm.RecursiveReadOnly == nil || *vm.RecursiveReadOnly == v1.RecursiveReadOnlyDisabled {
			continue
		}
		can, err := supported()
		if err != nil {
			return fmt.Errorf("volume %q requested recursive read-only mode, and the runtime does not say whether it can: %w", vm.Name, err)
		}
		if !can && *vm.RecursiveReadOnly != v1.RecursiveReadOnlyIfPossible {
			return fmt.Errorf("failed to resolve recursive read-only mode: volume %q requested recursive read-only mode, but it is not supported by the runtime", vm.Name)
		}
		for _, m := range mounts {
			if m.ContainerPath == vm.MountPath || m.ContainerPath == "/"+vm.MountPath {
				m.RecursiveReadOnly = can && m.Readonly
			}
		}
	}
	return nil
}

// readOnlyBelow are the paths of a container's mounts that are read-only with all that is mounted below them.
func readOnlyBelow(st *runtimeapi.ContainerStatus) (paths []string) {
	for _, m := range st.Mounts {
		if m.RecursiveReadOnly {
			paths = append(paths, path.Clean(m.ContainerPath))
		}
	}
	return paths
}
