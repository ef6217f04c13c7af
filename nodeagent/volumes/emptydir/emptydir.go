// Package emptydir is the volume plugin for emptyDir volumes, backed by disk, memory or huge pages.
package emptydir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Kind implements kind.Kind for emptyDir volumes.
type Kind struct {
	Allocatable func(*v1.Pod) v1.ResourceList // returns the node's allocatable resources
}

// Is reports whether v is an emptyDir volume.
func (Kind) Is(v *kind.Volume) bool { return v.Source != nil && v.Source.EmptyDir != nil }

// Mount creates the volume if it does not exist.
func (k Kind) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	return kind.Location{Path: v.Dir, Relabel: true}, k.setUp(v)
}

// Release does nothing, because the volume is removed with the pod's directory.
func (Kind) Release(context.Context, types.UID) error { return nil }

// Pods returns nil, because this plugin keeps nothing outside the pod's directory.
func (Kind) Pods() []types.UID { return nil }

// memoryLimit returns the maximum size in bytes of a memory-backed volume, or 0 if it is unknown.
func (k Kind) memoryLimit(pod *v1.Pod) int64 {
	q := k.Allocatable(pod)[v1.ResourceMemory]
	size := q.Value()
	if l := cri.PodLimits(pod).MemoryBytes; l > 0 && (size == 0 || l < size) {
		size = l
	}
	return size
}

// MemorySize returns the size in bytes of a memory-backed volume: the least of its sizeLimit, the pod's memory limit and
// the node's allocatable memory. It returns 0 if none of them is known.
func (k Kind) MemorySize(pod *v1.Pod, src *v1.EmptyDirVolumeSource) int64 {
	size := k.memoryLimit(pod)
	if l := src.SizeLimit; l != nil && l.Value() > 0 && (size == 0 || l.Value() < size) {
		return l.Value()
	}
	return size
}

func (k Kind) setUp(v *kind.Volume) error {
	dir, src := v.Dir, v.Source.EmptyDir
	_, err := os.Stat(dir)
	fresh := errors.Is(err, os.ErrNotExist)
	mode := fs.ModePerm
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	switch {
	case src.Medium == v1.StorageMediumMemory:
		mode |= fs.ModeSticky // the kernel's default for tmpfs, which kubelet keeps
		size := k.MemorySize(v.Pod, src)
		mounted, err := mounts.Is(dir)
		if err != nil {
			return err
		}
		fresh = !mounted
		if err := mounts.Memory(dir, size); err != nil {
			return err
		}
	case isHugePages(src.Medium):
		mounted, err := mounts.Is(dir)
		if err != nil {
			return err
		}
		fresh = !mounted
		if err := ensureHugePages(dir, v.Pod, src.Medium); err != nil {
			return err
		}
	case src.Medium != v1.StorageMediumDefault:
		return fmt.Errorf("emptyDir medium %q is not known", src.Medium)
	}
	if !fresh {
		return nil
	}
	if src.Mode != nil {
		mode = fileMode(*src.Mode)
	}
	if err := os.Chmod(dir, mode); err != nil { // the umask has reduced the mode of mkdir
		return err
	}
	if g := v.FSGroup(); g != nil {
		if err := os.Chown(dir, -1, int(*g)); err != nil {
			return err
		}
		return os.Chmod(dir, mode|0o770|fs.ModeSetgid) // As in kubelet, fsGroup widens the requested mode.
	}
	return nil
}

// fileMode converts the API's mode, in which 0o1000 is the sticky bit.
func fileMode(bits int32) fs.FileMode {
	mode := fs.FileMode(bits).Perm()
	if bits&0o1000 != 0 {
		mode |= fs.ModeSticky
	}
	return mode
}
