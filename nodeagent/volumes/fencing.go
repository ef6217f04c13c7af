package volumes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// MountedVolume returns the PersistentVolume that was last mounted for one of a pod's PVCs, or nil.
func (m *Manager) MountedVolume(pod *v1.Pod, claim string) *v1.PersistentVolume {
	for i := range pod.Spec.Volumes {
		if v := &pod.Spec.Volumes[i]; claimed(v) {
			if saved, ok := m.readCheckpoint(pod.UID, v.Name); ok && saved.Claim.Name == claim {
				return saved.PV
			}
		}
	}
	return nil
}

// ErrPublishedAsLink means that the mount table does not show which storage a CSI volume uses.
var ErrPublishedAsLink = errors.New("the driver has published the volume as a symbolic link")

// LastingCSIVolumes returns the CSI PersistentVolumes that were mounted for a pod and that outlast it, unlike its
// ephemeral volumes. An error means that the pod may have a volume that this list or the mount table does not show.
func (m *Manager) LastingCSIVolumes(uid types.UID) (volumes []*v1.PersistentVolume, _ error) {
	files, err := os.ReadDir(filepath.Dir(m.checkpointFile(uid, "")))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		name, isCheckpoint := strings.CutSuffix(file.Name(), ".json")
		if !isCheckpoint {
			continue
		}
		saved, ok := m.readCheckpoint(uid, name)
		if !ok {
			if _, statErr := file.Info(); !errors.Is(statErr, fs.ErrNotExist) {
				err = errors.Join(err, fmt.Errorf("cannot read %s", m.checkpointFile(uid, name)))
			}
			continue
		}
		if saved.PV.Spec.CSI == nil || metav1.IsControlledBy(saved.Claim, &metav1.ObjectMeta{UID: uid}) {
			continue
		}
		volumes = append(volumes, saved.PV)
		// The directory is missing for a block volume. Listing it does not access the volume.
		entries, _ := os.ReadDir(m.kubeletDir(uid).path("volumes", csiPlugin, saved.PV.Name))
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Type() == fs.ModeSymlink }) {
			err = errors.Join(err, fmt.Errorf("%s: %w", saved.PV.Name, ErrPublishedAsLink))
		}
	}
	return volumes, err
}

// BlockDevices returns the device files of a pod's attached volumes, including those that the mount table does not show.
// With an error, the list may be incomplete.
func (m *Manager) BlockDevices(uid types.UID) ([]string, error) {
	var all []string
	var errs []error
	for _, k := range m.kinds {
		if lister, ok := k.(kind.BlockDeviceLister); ok {
			devices, err := lister.BlockDevices(uid)
			all, errs = append(all, devices...), append(errs, err)
		}
	}
	return all, errors.Join(errs...)
}

// ReleaseStorage is like UnmountStorage for several pods, but does not flush their volumes first.
func (m *Manager) ReleaseStorage(ctx context.Context, uids []types.UID) error {
	var errs []error
	for _, uid := range uids {
		err := m.removeBindMounts(uid)
		if err == nil {
			err = m.releasePluginVolumes(ctx, uid)
		}
		errs = append(errs, err)
	}
	for _, k := range m.kinds {
		if stager, ok := k.(kind.Stager); ok {
			errs = append(errs, stager.UnstageUnused(ctx))
		}
	}
	return errors.Join(errs...)
}
