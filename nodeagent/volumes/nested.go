package volumes

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// enclosingMount returns the index of the innermost mount path that contains at, and at relative to it. The index is -1
// if there is none.
func enclosingMount(paths []string, at string) (outer int, rel string) {
	outer = -1
	for i, p := range paths {
		if r, ok := strings.CutPrefix(at, strings.TrimSuffix(p, "/")+"/"); ok && r != "" && (outer < 0 || len(p) > len(paths[outer])) {
			outer, rel = i, r
		}
	}
	return outer, rel
}

// mountPaths returns the paths of a container's volume mounts in order, followed by those of the mounts that noded
// adds.
func mountPaths(c *v1.Container) []string {
	var out []string
	for _, vm := range c.VolumeMounts {
		out = append(out, path.Clean("/"+vm.MountPath))
	}
	return append(out, path.Clean("/"+c.TerminationMessagePath), "/etc/hosts")
}

// nestedMountPoints returns the relative paths inside a volume at which the pod's containers have other mounts. It
// ignores subPath mounts of the volume.
func nestedMountPoints(pod *v1.Pod, volume string) []string {
	var out []string
	for _, c := range pods.Containers(pod) {
		all := mountPaths(&c)
		for _, p := range all {
			if i, rel := enclosingMount(all, p); i >= 0 && i < len(c.VolumeMounts) && c.VolumeMounts[i].Name == volume && !hasSubPath(&c.VolumeMounts[i]) && !slices.Contains(out, rel) {
				out = append(out, rel)
			}
		}
	}
	return out
}

func hasSubPath(vm *v1.VolumeMount) bool { return vm.SubPath != "" || vm.SubPathExpr != "" }

// MakeMountPoints creates the mount points for mounts that are nested in a container's read-only volumes, where the
// runtime cannot create them. all is the container's complete list of mounts, starting with the result of Mounts.
//
// hostPath, PVC and image volumes are not modified, so mount points in them must already exist.
func (m *Manager) MakeMountPoints(pod *v1.Pod, c *v1.Container, all []*runtimeapi.Mount) error {
	paths := make([]string, len(all))
	for i, mt := range all {
		paths[i] = path.Clean(mt.ContainerPath)
	}
	for _, inner := range all {
		i, rel := enclosingMount(paths, path.Clean(inner.ContainerPath))
		if i < 0 || i >= len(c.VolumeMounts) || !all[i].Readonly {
			continue
		}
		vm := &c.VolumeMounts[i]
		vol := volumeOf(pod, vm.Name)
		// Skip a subPath of a volume that projects API objects, because it refers to one version of the content and is
		// removed with it.
		if vol == nil || vol.EmptyDir == nil && (!mirrors(vol) || hasSubPath(vm)) {
			continue
		}
		fi, err := os.Stat(inner.HostPath)
		if err == nil {
			err = createMountPoint(all[i].HostPath, rel, fi.IsDir(), mirrors(vol), fsGroup(pod))
		}
		if err != nil {
			return fmt.Errorf("create mount point %s in volume %q for %s: %w", rel, vm.Name, inner.ContainerPath, err)
		}
	}
	return nil
}

// createMountPoint creates the directory or file rel in the volume at root. If links is set, as for volumes that
// project API objects, it replaces a symlink of that name, because a mount cannot follow the symlink to new versions of
// the content.
func createMountPoint(root, rel string, dir, links bool, group *int64) error {
	parent, err := podfiles.OpenBeneath(root, path.Dir(rel), group)
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	name := path.Base(rel)
	var st unix.Stat_t
	switch err := unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW); {
	case errors.Is(err, unix.ENOENT):
	case err != nil || !links || st.Mode&unix.S_IFMT != unix.S_IFLNK:
		return err
	default:
		if err := unix.Unlinkat(parent, name, 0); err != nil {
			return err
		}
	}
	if dir {
		err = unix.Mkdirat(parent, name, 0o755)
	} else {
		var fd int
		if fd, err = unix.Openat(parent, name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644); err == nil {
			return errors.Join(unix.Fchmod(fd, 0o644), unix.Close(fd))
		}
	}
	if errors.Is(err, unix.EEXIST) {
		return nil // another container's start created it first
	}
	if err != nil {
		return err
	}
	return podfiles.SetModeAndGroup(parent, name, 0o755, nil)
}
