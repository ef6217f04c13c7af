package csi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// keyNoStaging is set in the record of a volume whose driver does not support staging.
const keyNoStaging = "plain"

// stagingTarget returns the path at which the driver stages the volume for all pods on the node.
func (m *Volumes) stagingTarget(v volume) string {
	if v.rawBlock {
		return m.deviceStagingPath(v.name)
	}
	return filepath.Join(m.pluginDir(), v.driver, fmt.Sprintf("%x", sha256.Sum256([]byte(v.handle))), "globalmount")
}

func (m *Volumes) pluginDir() string {
	return filepath.Join(m.cfg.Root, "plugins", "kubernetes.io", "csi")
}

// stagingRecordDir returns the directory that holds the volume's staging record.
func (m *Volumes) stagingRecordDir(v volume) string {
	if v.rawBlock {
		return m.deviceDataDir(v.name)
	}
	return filepath.Dir(m.stagingTarget(v))
}

// stage calls NodeStageVolume, unless the volume is already staged or the driver does not support staging. In every
// case it leaves a staging record.
func (m *Volumes) stage(ctx context.Context, d *csi.Driver, csiDriver *storagev1.CSIDriver, v volume, at attachment) error {
	if v.PV == nil {
		return nil // inline volumes are not staged
	}
	dir, target := m.stagingRecordDir(v), m.stagingTarget(v)
	old, err := readRecord(dir)
	if err != nil {
		return err
	}
	if old[keyOperationDone] != "" && (old[keyNoStaging] != "" || m.stillMounted(target)) {
		if old[keySELinuxContext] != v.seLinuxLabel && !v.rawBlock {
			return fmt.Errorf("conflicting SELinux labels of volume %s: %q is requested, but another pod uses it with %q", v.name, v.seLinuxLabel, old[keySELinuxContext])
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	stages, err := d.Can(ctx, spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME)
	if err != nil {
		return err
	}
	r := record{keyVolumeHandle: v.handle, keyDriverName: v.driver, keySpecVolID: v.name}
	if at.attachRequired {
		r[keyAttachable] = "true"
	}
	if v.seLinuxLabel != "" {
		r[keySELinuxContext] = v.seLinuxLabel
	}
	if !stages {
		r[keyNoStaging], r[keyOperationDone] = "true", "true"
		return m.writeRecordBeforeDriverCall(v, dir, target, r, r) // no driver call follows
	}
	req := &spec.NodeStageVolumeRequest{VolumeId: v.handle, PublishContext: at.metadata, StagingTargetPath: target, VolumeContext: v.PV.Spec.CSI.VolumeAttributes}
	if req.VolumeCapability, err = m.volumeCapability(ctx, d, v); err != nil {
		return err
	}
	if req.Secrets, err = m.getSecretData(ctx, v.PV.Spec.CSI.NodeStageSecretRef, "nodeStageSecretRef"); err != nil {
		return err
	}
	if err := m.writeRecordBeforeDriverCall(v, dir, target, r, old); err != nil {
		return err
	}
	if err := makeDirs(target); err != nil {
		return err
	}
	if _, err := d.NodeStageVolume(ctx, req); err != nil {
		if m.failureLeftNothingAtTarget(target, err) {
			err = errors.Join(err, m.removeStagingPathAndRecord(v.rawBlock, v.name, target))
		}
		return fmt.Errorf("MountDevice: driver %s: %w", v.driver, err)
	}
	return m.recordSuccess(dir, target, r)
}

// writeRecordBeforeDriverCall writes the record before a call to the driver. old is the previous record, if any. A concurrent Release
// either comes first and prevents the call, or comes later and finds the record.
func (m *Volumes) writeRecordBeforeDriverCall(v volume, dir, target string, r, old record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isDesired(v) {
		return errPodTerminated
	}
	if err := makeDirs(dir); err != nil {
		return err
	}
	if old == nil {
		m.pendingNewTargetPaths[target] = true
	}
	return r.write(dir)
}

// failureLeftNothingAtTarget reports whether a failed call left nothing at the target, which is assumed if the error is final and
// this process created the record.
func (m *Volumes) failureLeftNothingAtTarget(target string, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isNew := m.pendingNewTargetPaths[target]
	return isNew && csi.IsFinalError(err)
}

// recordSuccess marks the record as complete after a successful call.
func (m *Volumes) recordSuccess(dir, target string, r record) error {
	mounted, err := mounts.Is(target)
	if err != nil {
		return err
	}
	m.mu.Lock()
	delete(m.pendingNewTargetPaths, target)
	m.targetPathsWithoutMount[target] = !mounted
	m.mu.Unlock()
	r[keyOperationDone] = "true"
	return r.write(dir)
}

// stillMounted reports whether the driver's mount at target still exists. It is always true if the driver created no
// mount.
func (m *Volumes) stillMounted(target string) bool {
	m.mu.Lock()
	mountless := m.targetPathsWithoutMount[target]
	m.mu.Unlock()
	if mountless {
		return true
	}
	mounted, err := mounts.Is(target)
	return mounted && err == nil
}

// forgetTargetPath drops the in-memory state of a target.
func (m *Volumes) forgetTargetPath(target string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pendingNewTargetPaths, target)
	delete(m.targetPathsWithoutMount, target)
}

// removeStagingPathAndRecord removes the staging path and the record of an unstaged volume.
func (m *Volumes) removeStagingPathAndRecord(block bool, name, target string) error {
	m.forgetTargetPath(target)
	if block {
		return m.removeDevice(name)
	}
	return removeTarget(target)
}

// volumeCapability builds the CSI VolumeCapability for the volume.
func (m *Volumes) volumeCapability(ctx context.Context, d *csi.Driver, v volume) (*spec.VolumeCapability, error) {
	mode, fsType := v1.ReadWriteOnce, ""
	var options []string
	if v.PV == nil {
		if t := v.Source.CSI.FSType; t != nil {
			fsType = *t
		}
	} else {
		fsType, options = v.PV.Spec.CSI.FSType, v.PV.Spec.MountOptions
		if len(v.PV.Spec.AccessModes) > 0 {
			mode = v.PV.Spec.AccessModes[0]
		}
	}
	access, err := d.AccessMode(ctx, mode)
	if err != nil {
		return nil, err
	}
	c := &spec.VolumeCapability{AccessMode: access}
	if v.rawBlock {
		c.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return c, nil
	}
	if v.seLinuxLabel != "" {
		options = append(slices.Clone(options), contextMountOption(v.seLinuxLabel))
	}
	mount := &spec.VolumeCapability_MountVolume{FsType: fsType, MountFlags: options}
	if sc := v.Pod.Spec.SecurityContext; sc != nil && sc.FSGroup != nil {
		appliesGroup, err := d.Can(ctx, spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP)
		if err != nil {
			return nil, err
		}
		if appliesGroup {
			mount.VolumeMountGroup = strconv.FormatInt(*sc.FSGroup, 10)
		}
	}
	c.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return c, nil
}

// getSecretData reads the credentials that a driver needs for a volume. They must never be logged.
func (m *Volumes) getSecretData(ctx context.Context, ref *v1.SecretReference, field string) (map[string]string, error) {
	if ref == nil {
		return nil, nil
	}
	s, err := m.cfg.Client.CoreV1().Secrets(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("fetching %s %s/%s failed: %w", field, ref.Namespace, ref.Name, err)
	}
	out := map[string]string{}
	for k, b := range s.Data {
		out[k] = string(b)
	}
	return out, nil
}

// stagedVolume is a staging record together with its directory and staging path.
type stagedVolume struct {
	record
	recordDir   string
	stagingPath string
	rawBlock    bool
}

// listStagedVolumes returns the volumes that are, or may be, staged on this node.
func (m *Volumes) listStagedVolumes() ([]stagedVolume, error) {
	var out []stagedVolume
	add := func(dir, target string, block bool) error {
		r, err := readRecord(dir)
		if err == nil && r != nil && !r.ownedByOtherAgent() {
			out = append(out, stagedVolume{r, dir, target, block})
		}
		return err
	}
	drivers, err := listDir(m.pluginDir())
	if err != nil {
		return nil, err
	}
	for _, driver := range drivers {
		dirs, err := listDir(driver)
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			name := filepath.Base(dir)
			switch {
			case filepath.Base(driver) != volumeDevicesDir:
				err = add(dir, filepath.Join(dir, "globalmount"), false)
			case name != "publish" && name != "staging":
				err = add(m.deviceDataDir(name), m.deviceStagingPath(name), true)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// InUse returns the value of the Node's status.volumesInUse: the attached volumes that are mounted, may be mounted or
// are about to be. The controller does not detach them.
func (m *Volumes) InUse() ([]v1.UniqueVolumeName, error) {
	names := map[v1.UniqueVolumeName]bool{}
	m.mu.Lock() // read memory before disk: a volume that is no longer desired already has its record or never will
	for k, w := range m.desiredByVolumeKey {
		if w.reportedInUse {
			names[uniqueVolumeName(k)] = true
		}
	}
	m.mu.Unlock()
	all, err := m.listStagedVolumes()
	if err != nil {
		return nil, err
	}
	for _, s := range all {
		if s.record[keyAttachable] != "" {
			names[uniqueVolumeName(s.volumeKey())] = true
		}
	}
	return sortedVolumeNames(names), nil
}

// unstageUnused unstages the volumes that no pod uses or needs. It logs and returns the errors of those that stay staged.
func (m *Volumes) unstageUnused(ctx context.Context) (errs []error) {
	unused, err := m.listUnusedVolumes()
	if err != nil {
		m.cfg.Log.Warn("cannot list unused CSI volumes", "err", err)
		return []error{err}
	}
	for _, s := range unused {
		err := m.withVolumeLock(ctx, s.volumeKey(), func(ctx context.Context) error {
			// While this call waited for the lock, a pod may have started to use the volume, or another call may have
			// unstaged it.
			used, err := m.volumeKeysInUse()
			if err != nil || used[s.volumeKey()] {
				return err
			}
			if r, err := readRecord(s.recordDir); err != nil || r == nil {
				return err
			}
			return m.unstage(ctx, s)
		})
		if err != nil {
			errs = append(errs, err)
			if ctx.Err() == nil {
				m.cfg.Log.Warn("cannot unstage an unused CSI volume; will retry", "driver", s.record[keyDriverName], "volume", s.record[keyVolumeHandle], "err", err)
			}
		}
	}
	if len(errs) == 0 {
		m.pendingSince.Store(nil)
	} else if slices.ContainsFunc(errs, isOperationPending) {
		m.pendingSince.CompareAndSwap(nil, new(time.Now()))
	}
	return errs
}

// listUnusedVolumes returns the staged volumes that no pod uses.
func (m *Volumes) listUnusedVolumes() ([]stagedVolume, error) {
	all, err := m.listStagedVolumes()
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, nil
	}
	used, err := m.volumeKeysInUse()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(s stagedVolume) bool { return used[s.volumeKey()] }), nil
}

// volumeKeysInUse returns the keys of the volumes that pods use, may use or are waiting for.
func (m *Volumes) volumeKeysInUse() (map[string]bool, error) {
	all, err := m.allPodVolumes()
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, volumes := range all {
		for _, h := range volumes {
			out[h.volumeKey()] = true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.desiredByVolumeKey {
		out[k] = true
	}
	return out, nil
}

// checkNoOtherMounts returns an error while the volume's file system is mounted anywhere but at its staging target. The driver's
// unmount would not flush it then, and the driver may disconnect the device next.
func (m *Volumes) checkNoOtherMounts(s stagedVolume) error {
	others, err := mounts.References(s.stagingPath)
	if err != nil {
		return err
	}
	// Below a bind mount, the staging mount is listed under two paths, and one unmount removes both.
	own := strings.TrimPrefix(s.stagingPath, m.pluginDir())
	if others = slices.DeleteFunc(others, func(at string) bool { return strings.Contains(at, own) }); len(others) > 0 {
		return fmt.Errorf("volume %s is still mounted at %s: unmount it there", s.record[keySpecVolID], strings.Join(others, ", "))
	}
	return nil
}

// BlockedUnstages returns a message for each unused volume that cannot be unstaged because its device is also mounted
// at another path. Such a volume cannot move to another node.
func (m *Volumes) BlockedUnstages() (out []string) {
	all, err := m.listStagedVolumes()
	used, usedErr := m.volumeKeysInUse()
	if err != nil || usedErr != nil { // Run logs these errors.
		return nil
	}
	for _, s := range all {
		if used[s.volumeKey()] {
			continue
		}
		if err := m.checkNoOtherMounts(s); err != nil {
			if now, usedErr := m.volumeKeysInUse(); usedErr == nil && !now[s.volumeKey()] { // The mount may be that of a new pod.
				out = append(out, "a volume that no pod uses cannot be unstaged: "+err.Error())
			}
		}
	}
	return out
}

func (m *Volumes) unstage(ctx context.Context, s stagedVolume) error {
	if m.cfg.Drivers == nil {
		if err := mounts.Unmount(ctx, s.stagingPath, m.cfg.Timeout); err != nil {
			return err
		}
	} else if s.record[keyNoStaging] == "" {
		d, err := m.cfg.Drivers.Get(s.record[keyDriverName])
		if err != nil {
			return err
		}
		if err := m.checkNoOtherMounts(s); err != nil {
			return err
		}
		// Mark the record as incomplete, so that the next pod stages the volume again whatever the result is. Continue
		// even if the disk is too full to write the record.
		s.record[keyOperationDone] = ""
		recordErr := s.write(s.recordDir)
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
		defer cancel()
		if _, err := d.NodeUnstageVolume(ctx, &spec.NodeUnstageVolumeRequest{VolumeId: s.record[keyVolumeHandle], StagingTargetPath: s.stagingPath}); err != nil {
			return errors.Join(fmt.Errorf("UnmountDevice: driver %s: %w", d.Name(), err), recordErr)
		}
	}
	if s.rawBlock {
		if err := removeStagingLeftovers(s.stagingPath); err != nil {
			return err
		}
	}
	if err := m.removeStagingPathAndRecord(s.rawBlock, s.record[keySpecVolID], s.stagingPath); err != nil {
		return err
	}
	if s.record[keyAttachable] != "" && m.cfg.Changed != nil {
		m.cfg.Changed()
	}
	return nil
}
