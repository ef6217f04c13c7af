package cri

import (
	"fmt"
	"path"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// RecursiveReadOnly marks the container's mounts that request recursive read-only mode. supported reports whether the
// runtime has the feature, and is called only if a mount requests it. It returns an error if support is unknown, or is
// required and missing.
func RecursiveReadOnly(c *v1.Container, mounts []*runtimeapi.Mount, supported func() (bool, error)) error {
	for _, vm := range c.VolumeMounts {
		if vm.RecursiveReadOnly == nil || *vm.RecursiveReadOnly == v1.RecursiveReadOnlyDisabled {
			continue
		}
		isSupported, err := supported()
		if err != nil {
			return fmt.Errorf("volume %q requested recursive read-only mode, but checking for runtime support failed: %w", vm.Name, err)
		}
		if !isSupported && *vm.RecursiveReadOnly != v1.RecursiveReadOnlyIfPossible {
			return fmt.Errorf("failed to resolve recursive read-only mode: volume %q requested recursive read-only mode, but it is not supported by the runtime", vm.Name)
		}
		for _, m := range mounts {
			if m.ContainerPath == vm.MountPath || m.ContainerPath == "/"+vm.MountPath {
				m.RecursiveReadOnly = isSupported && m.Readonly
			}
		}
	}
	return nil
}

// recursiveReadOnlyPaths returns the paths of a container's recursive read-only mounts.
func recursiveReadOnlyPaths(st *runtimeapi.ContainerStatus) (paths []string) {
	for _, m := range st.Mounts {
		if m.RecursiveReadOnly {
			paths = append(paths, path.Clean(m.ContainerPath))
		}
	}
	return paths
}
