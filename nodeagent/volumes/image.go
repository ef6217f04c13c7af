package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	crierrors "k8s.io/cri-api/pkg/errors"

	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// Images mounts the file systems of images; *images.Mounter does.
type Images interface {
	Find(ctx context.Context, image string) (images.RootFS, error)
	Mount(ctx context.Context, fs images.RootFS, dir string) error
	Release(ctx context.Context, snapshotter, dir string) error
}

// MissingImages returns the images that must be present before Mounts is called
// for the container: those of its image volumes that are not mounted yet. An
// image is resolved once in a pod's life.
func (m *Manager) MissingImages(pod *v1.Pod, c *v1.Container) []v1.ImageVolumeSource {
	var out []v1.ImageVolumeSource
	for _, v := range pod.Spec.Volumes {
		if v.Image != nil && slices.ContainsFunc(c.VolumeMounts, func(vm v1.VolumeMount) bool { return vm.Name == v.Name }) && !mounts.ReadOnly(m.volumeDir(pod.UID, v.Name)) {
			out = append(out, *v.Image)
		}
	}
	return out
}

// UsedImages returns the runtime's IDs of the images that are mounted as volumes.
func (m *Manager) UsedImages() []string {
	var out []string
	for _, uid := range m.Pods() {
		links, _ := os.ReadDir(m.imageLink(uid, ""))
		for _, l := range links {
			if _, id, ok := readImageLink(m.imageLink(uid, l.Name())); ok {
				out = append(out, id)
			}
		}
	}
	return out
}

// image mounts the file system of a volume's image, unless it is mounted.
// Errors wrap cri-api's ErrImageVolumeMountFailed.
func (m *Manager) image(ctx context.Context, uid types.UID, v *v1.Volume) error {
	dir := m.volumeDir(uid, v.Name)
	if mounts.ReadOnly(dir) {
		return nil
	}
	fail := func(err error) error {
		return fmt.Errorf("%w: volume %q: %w", crierrors.ErrImageVolumeMountFailed, v.Name, err)
	}
	// What a crash or the host's restart left.
	if err := m.releaseImage(ctx, uid, v.Name); err != nil {
		return fail(err)
	}
	fs, err := m.images.Find(ctx, v.Image.Reference)
	if err != nil {
		return fail(err)
	}
	if fs.Users, err = userns.Of(m.PodDir(uid)); err != nil {
		return fail(err)
	}
	link := m.imageLink(uid, v.Name)
	for _, d := range []string{dir, filepath.Dir(link)} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return fail(err)
		}
	}
	if err := os.Symlink(fs.Snapshotter+"/"+fs.Image, link); err != nil {
		return fail(err)
	}
	if err := m.images.Mount(ctx, fs, dir); err != nil {
		return fail(err)
	}
	return nil
}

// imageLink is where it is noted, before an image is mounted, that containerd
// keeps it for a volume. It is a link to SNAPSHOTTER/IMAGE, which leads nowhere:
// unlike a file, a link is never found half written.
func (m *Manager) imageLink(uid types.UID, volume string) string {
	return filepath.Join(m.PodDir(uid), "images", volume)
}

func readImageLink(link string) (snapshotter, image string, ok bool) {
	to, err := os.Readlink(link)
	if err != nil {
		return "", "", false
	}
	return strings.Cut(to, "/")
}

// releaseImage undoes image.
func (m *Manager) releaseImage(ctx context.Context, uid types.UID, volume string) error {
	link, dir := m.imageLink(uid, volume), m.volumeDir(uid, volume)
	snapshotter, _, ok := readImageLink(link)
	if !ok {
		return nil
	}
	for unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
	}
	if err := m.images.Release(ctx, snapshotter, dir); err != nil {
		return err
	}
	if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// releaseImages undoes image for all volumes of a pod.
func (m *Manager) releaseImages(ctx context.Context, uid types.UID) error {
	entries, err := os.ReadDir(m.imageLink(uid, ""))
	if m.images == nil || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := m.releaseImage(ctx, uid, e.Name()); err != nil {
			return err
		}
	}
	return nil
}
