package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	crierrors "k8s.io/cri-api/pkg/errors"

	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Mounts returns what the runtime is to mount into a container for its volume
// mounts; images, which must be present, are mounted here, and bind mounts for
// subPath made. lookup gives the container's environment for subPathExpr. An
// error of an image's volume wraps cri-api's ErrImageVolumeMountFailed.
func (m *Manager) Mounts(ctx context.Context, pod *v1.Pod, c *v1.Container, lookup func(string) (string, bool)) ([]*runtimeapi.Mount, error) {
	var out []*runtimeapi.Mount
	for i := range c.VolumeMounts {
		vm := &c.VolumeMounts[i]
		vol := volumeOf(pod, vm.Name)
		if vol == nil {
			return nil, fmt.Errorf("volume %q of the mount at %s is not in the pod", vm.Name, vm.MountPath)
		}
		place := kind.Location{Path: m.volumeDir(pod.UID, vol.Name), ReadOnly: true, Relabel: true}
		// What was there for the last start may have gone since.
		if !mirrors(vol) || !made(place.Path) {
			var err error
			if place, err = m.prepare(ctx, pod, c, vol); err != nil {
				return nil, fmt.Errorf("volume %q: %w", vm.Name, err)
			}
		}
		host := place.Path
		if vol.Image != nil {
			if err := m.image(ctx, pod.UID, vol); err != nil {
				return nil, err
			}
		}
		sub := vm.SubPath
		if vm.SubPathExpr != "" {
			missing := ""
			sub = env.Expand(vm.SubPathExpr, func(n string) (string, bool) {
				v, ok := lookup(n)
				if !ok || v == "" { // an empty subPath would mount the whole volume
					missing = n
				}
				return v, ok
			})
			if missing != "" {
				return nil, fmt.Errorf("subPathExpr %q of volume %q: no variable %s in the container, or it is empty", vm.SubPathExpr, vm.Name, missing)
			}
		}
		if sub != "" {
			target := filepath.Join(m.PodDir(pod.UID), "subpaths", vol.Name, c.Name, strconv.Itoa(i))
			if err := whileWanted(ctx, func() error { return bindSubPath(host, sub, target, fsGroup(pod), kind.Bidirectional(vm)) }); err != nil {
				if errors.Is(err, unix.EROFS) {
					err = fmt.Errorf("the read-only volume has no %q", sub)
				}
				if vol.Image != nil {
					err = fmt.Errorf("%w: %w", crierrors.ErrImageVolumeMountFailed, err)
				}
				return nil, fmt.Errorf("failed to prepare subPath for volumeMount %q of container %q: %w", vm.Name, c.Name, err)
			}
			host = target
		}
		path := vm.MountPath
		if !filepath.IsAbs(path) {
			path = "/" + path
		}
		mt := &runtimeapi.Mount{ContainerPath: path, HostPath: host, Readonly: vm.ReadOnly || place.ReadOnly, SelinuxRelabel: place.Relabel}
		if vm.RecursiveReadOnly != nil && *vm.RecursiveReadOnly == v1.RecursiveReadOnlyEnabled {
			mt.RecursiveReadOnly = true
		}
		if vm.MountPropagation != nil {
			switch *vm.MountPropagation {
			case v1.MountPropagationHostToContainer:
				mt.Propagation = runtimeapi.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
			case v1.MountPropagationBidirectional:
				mt.Propagation = runtimeapi.MountPropagation_PROPAGATION_BIDIRECTIONAL
			}
		}
		// A hostPath that is not there is made a directory, as other runtimes do.
		if vol.HostPath != nil && sub == "" {
			if _, err := os.Stat(host); errors.Is(err, os.ErrNotExist) {
				if err := podfiles.MakeDir(host); err != nil {
					return nil, fmt.Errorf("hostPath %s: %w", host, err)
				}
			}
		}
		out = append(out, mt)
	}
	return out, nil
}

// whileWanted calls f, and leaves it behind when ctx ends first: in a volume whose server
// has gone it may never return, and the pod is to end nevertheless.
func whileWanted(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the volume does not respond: %w", ctx.Err())
	}
}

// Container says what a container gets of its pod's volumes.
func (m *Manager) Container(ctx context.Context, pod *v1.Pod, c *v1.Container, lookup func(string) (string, bool)) (parts.ContainerEdits, error) {
	files, err := m.Mounts(ctx, pod, c, lookup)
	if err != nil {
		return parts.ContainerEdits{}, err
	}
	out := parts.ContainerEdits{Mounts: files}
	for _, vd := range c.VolumeDevices {
		vol := volumeOf(pod, vd.Name)
		if vol == nil {
			return parts.ContainerEdits{}, fmt.Errorf("volume %q of the device at %s is not in the pod", vd.Name, vd.DevicePath)
		}
		place, err := m.prepare(ctx, pod, c, vol)
		if err == nil && !place.Block {
			err = fmt.Errorf("%s is not a block device", place.Path)
		}
		if err != nil {
			return parts.ContainerEdits{}, fmt.Errorf("volume %q: %w", vd.Name, err)
		}
		may := "rwm"
		if place.ReadOnly {
			may = "r"
		}
		out.Devices = append(out.Devices, &runtimeapi.Device{ContainerPath: vd.DevicePath, HostPath: place.Path, Permissions: may})
	}
	return out, nil
}

func volumeOf(pod *v1.Pod, name string) *v1.Volume {
	i := slices.IndexFunc(pod.Spec.Volumes, func(v v1.Volume) bool { return v.Name == name })
	if i < 0 {
		return nil
	}
	return &pod.Spec.Volumes[i]
}

// resolveWithin follows the links in sub and returns the result relative to root, if it is below root. The links may
// change at any time, so the result still has to be opened with podfiles.OpenBeneath.
func resolveWithin(root, sub string) (string, bool) {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return "", false
	}
	target, err := filepath.EvalSymlinks(filepath.Join(root, sub))
	if err != nil {
		return "", false
	}
	rel, err := filepath.Rel(root, target)
	return rel, err == nil && filepath.IsLocal(rel)
}

// bindSubPath binds the file or directory sub of the volume at root to target.
// The path is walked by descriptor and never out of the volume, however the
// pod's own processes change links in it meanwhile; a missing end is made a
// directory.
func bindSubPath(root, sub, target string, group *int64, back bool) error {
	if !filepath.IsLocal(sub) {
		return fmt.Errorf("subPath %q must stay within the volume", sub)
	}
	fd, err := podfiles.OpenBeneath(root, filepath.Clean(sub), group)
	if errors.Is(err, unix.EXDEV) { // as with kubelet, an absolute link is followed if it ends within the volume
		if resolved, ok := resolveWithin(root, sub); ok {
			fd, err = podfiles.OpenBeneath(root, resolved, group)
		}
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o750); err != nil {
		return err
	}
	// What an earlier instance of the container had there.
	if err := mounts.Remove(target); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = os.Mkdir(target, 0o750)
	} else {
		var f *os.File
		if f, err = os.OpenFile(target, os.O_CREATE|os.O_EXCL, 0o640); err == nil {
			err = f.Close()
		}
	}
	if err != nil {
		return err
	}
	if err := mounts.Bind("/proc/self/fd/"+strconv.Itoa(fd), target, back); err != nil {
		return fmt.Errorf("bind %s of %s: %w", sub, root, err)
	}
	return nil
}
