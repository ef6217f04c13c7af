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

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// plain is set in the record of a volume whose driver stages nothing.
const plain = "plain"

// stagingTarget is where the driver stages the volume for all pods of the node. The
// record is in the directory above.
func (m *Volumes) stagingTarget(v volume) string {
	if v.block {
		return m.deviceStaging(v.name)
	}
	return filepath.Join(m.pluginDir(), v.driver, fmt.Sprintf("%x", sha256.Sum256([]byte(v.handle))), "globalmount")
}

func (m *Volumes) pluginDir() string {
	return filepath.Join(m.cfg.Root, "plugins", "kubernetes.io", "csi")
}

// stagingRecord is the directory of the record of what is staged at a target.
func (m *Volumes) stagingRecord(v volume) string {
	if v.block {
		return m.deviceData(v.name)
	}
	return filepath.Dir(m.stagingTarget(v))
}

// stage has the driver make the volume ready on this node, unless it has, or does no such
// thing. In either case it is noted that the node has the volume.
func (m *Volumes) stage(ctx context.Context, d *csi.Driver, about *storagev1.CSIDriver, v volume, at attachment) error {
	if v.PV == nil {
		return nil // one pod's alone
	}
	dir, target := m.stagingRecord(v), m.stagingTarget(v)
	old, err := readRecord(dir)
	if err != nil {
		return err
	}
	if old[done] != "" && (old[plain] != "" || m.standing(target)) {
		if old[seLinux] != v.label && !v.block {
			return fmt.Errorf("conflicting SELinux labels of volume %s: %q, and %q of a pod that has it", v.name, v.label, old[seLinux])
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	stages, err := d.Can(ctx, spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME)
	if err != nil {
		return err
	}
	r := record{volumeHandle: v.handle, driverName: v.driver, specVolID: v.name}
	if at.needed {
		r[attachable] = "true"
	}
	if v.label != "" {
		r[seLinux] = v.label
	}
	if !stages {
		r[plain], r[done] = "true", "true"
		return m.begin(v, dir, target, r, r) // there is nothing that could fail
	}
	req := &spec.NodeStageVolumeRequest{VolumeId: v.handle, PublishContext: at.metadata, StagingTargetPath: target, VolumeContext: v.PV.Spec.CSI.VolumeAttributes}
	if req.VolumeCapability, err = m.capability(ctx, d, v); err != nil {
		return err
	}
	if req.Secrets, err = m.secret(ctx, v.PV.Spec.CSI.NodeStageSecretRef, "nodeStageSecretRef"); err != nil {
		return err
	}
	if err := m.begin(v, dir, target, r, old); err != nil {
		return err
	}
	if err := makeDirs(target); err != nil {
		return err
	}
	if _, err := d.NodeStageVolume(ctx, req); err != nil {
		if m.failed(target, err) {
			err = errors.Join(err, m.forgetStaging(v.block, v.name, target))
		}
		return fmt.Errorf("MountDevice: driver %s: %w", v.driver, err)
	}
	return m.succeeded(dir, target, r)
}

// begin notes what the driver is about to be asked for at a target. old is what was noted. A
// pod's end comes before, and nothing is asked, or after, and finds the note.
func (m *Volumes) begin(v volume, dir, target string, r, old record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.wants(v) {
		return errEnded
	}
	if err := makeDirs(dir); err != nil {
		return err
	}
	if old == nil {
		m.trials[target] = true
	}
	return r.write(dir)
}

// failed says whether nothing of a call for a target that failed with err can be there: it
// has ended, and so had all that were made before.
func (m *Volumes) failed(target string, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	trial := m.trials[target]
	return trial && csi.Ended(err)
}

// succeeded notes that the driver has done what it was asked for.
func (m *Volumes) succeeded(dir, target string, r record) error {
	mounted, err := mounts.Is(target)
	if err != nil {
		return err
	}
	m.mu.Lock()
	delete(m.trials, target)
	m.bare[target] = !mounted
	m.mu.Unlock()
	r[done] = "true"
	return r.write(dir)
}

// standing says whether what a driver made at a target is still there.
func (m *Volumes) standing(target string) bool {
	m.mu.Lock()
	bare := m.bare[target]
	m.mu.Unlock()
	if bare {
		return true
	}
	mounted, err := mounts.Is(target)
	return mounted && err == nil
}

// forget drops what this process knows of a target.
func (m *Volumes) forget(target string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.trials, target)
	delete(m.bare, target)
}

// forgetStaging removes what was noted of a staged volume that is not there any more.
func (m *Volumes) forgetStaging(block bool, name, target string) error {
	m.forget(target)
	if block {
		return m.removeDevice(name)
	}
	return removeTarget(target)
}

// capability says how the volume is to be used.
func (m *Volumes) capability(ctx context.Context, d *csi.Driver, v volume) (*spec.VolumeCapability, error) {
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
	if v.block {
		c.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return c, nil
	}
	if v.label != "" {
		options = append(slices.Clone(options), mountOption(v.label))
	}
	mount := &spec.VolumeCapability_MountVolume{FsType: fsType, MountFlags: options}
	if sc := v.Pod.Spec.SecurityContext; sc != nil && sc.FSGroup != nil {
		gives, err := d.Can(ctx, spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP)
		if err != nil {
			return nil, err
		}
		if gives {
			mount.VolumeMountGroup = strconv.FormatInt(*sc.FSGroup, 10)
		}
	}
	c.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return c, nil
}

// secret reads what a driver needs to get at a volume. It is never logged.
func (m *Volumes) secret(ctx context.Context, ref *v1.SecretReference, field string) (map[string]string, error) {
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

// stagedAt is a volume that the node has, with the directory of its record.
type stagedAt struct {
	record
	dir    string
	target string
	block  bool
}

// allStaged returns the volumes that the node has, or may have.
func (m *Volumes) allStaged() ([]stagedAt, error) {
	var out []stagedAt
	add := func(dir, target string, block bool) error {
		r, err := readRecord(dir)
		if err == nil && r != nil && !r.foreign() {
			out = append(out, stagedAt{r, dir, target, block})
		}
		return err
	}
	drivers, err := below(m.pluginDir())
	if err != nil {
		return nil, err
	}
	for _, driver := range drivers {
		dirs, err := below(driver)
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			name := filepath.Base(dir)
			switch {
			case filepath.Base(driver) != devices:
				err = add(dir, filepath.Join(dir, "globalmount"), false)
			case name != "publish" && name != "staging":
				err = add(m.deviceData(name), m.deviceStaging(name), true)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// InUse names the attached volumes that this node has mounted, may have, or is about to
// mount, as a Node's status has them: nobody detaches them until they have left it.
func (m *Volumes) InUse() ([]v1.UniqueVolumeName, error) {
	names := map[v1.UniqueVolumeName]bool{}
	m.mu.Lock() // first: what is wanted no more by now has been noted on the host, or never will be
	for k, w := range m.wanted {
		if w.attached {
			names[unique(k)] = true
		}
	}
	m.mu.Unlock()
	all, err := m.allStaged()
	if err != nil {
		return nil, err
	}
	for _, s := range all {
		if s.record[attachable] != "" {
			names[unique(s.key())] = true
		}
	}
	return sorted(names), nil
}

// unstageUnused takes off the node what no pod has or is to have, and says whether nothing
// of that is left.
func (m *Volumes) unstageUnused(ctx context.Context) bool {
	all, err := m.allStaged()
	if err != nil {
		m.cfg.Log.Warn("volumes that no pod needs are not looked for", "err", err)
		return false
	}
	used, err := m.users()
	if err != nil {
		m.cfg.Log.Warn("volumes that no pod needs are not looked for", "err", err)
		return false
	}
	ok := true
	for _, s := range all {
		if used[s.key()] {
			continue
		}
		err := m.inTurn(ctx, s.key(), func(ctx context.Context) error {
			// A pod may have come while this waited, or another call may have taken it off.
			used, err := m.users()
			if err != nil || used[s.key()] {
				return err
			}
			if r, err := readRecord(s.dir); err != nil || r == nil {
				return err
			}
			return m.unstage(ctx, s)
		})
		if err != nil {
			ok = false
			if ctx.Err() == nil {
				m.cfg.Log.Warn("volume that no pod needs is still on this node, will try again", "driver", s.record[driverName], "volume", s.record[volumeHandle], "err", err)
			}
		}
	}
	return ok
}

// users are the keys of volumes that pods have, may have, or are to have.
func (m *Volumes) users() (map[string]bool, error) {
	all, err := m.all()
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, have := range all {
		for _, h := range have {
			out[h.key()] = true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for k := range m.wanted {
		out[k] = true
	}
	return out, nil
}

// onlyStaged returns an error while the volume's file system is mounted anywhere but at its staging target. The driver's
// unmount would not flush it then, and the driver may disconnect the device next.
func (m *Volumes) onlyStaged(s stagedAt) error {
	others, err := mounts.References(s.target)
	if err != nil {
		return err
	}
	// Below a bind mount the staging mount shows under two paths, and both go with one unmount.
	own := strings.TrimPrefix(s.target, m.pluginDir())
	if others = slices.DeleteFunc(others, func(at string) bool { return strings.Contains(at, own) }); len(others) > 0 {
		return fmt.Errorf("volume %s is still mounted at %s: unmount it there", s.record[specVolID], strings.Join(others, ", "))
	}
	return nil
}

// BlockedUnstages describes each volume that no pod uses and that cannot leave the node, because its device is mounted
// elsewhere. No other node can get such a volume.
func (m *Volumes) BlockedUnstages() (out []string) {
	all, err := m.allStaged()
	used, usedErr := m.users()
	if err != nil || usedErr != nil { // Run logs these errors.
		return nil
	}
	for _, s := range all {
		if used[s.key()] {
			continue
		}
		if err := m.onlyStaged(s); err != nil {
			if now, usedErr := m.users(); usedErr == nil && !now[s.key()] { // The mount may be that of a new pod.
				out = append(out, "a volume that no pod uses cannot be unstaged: "+err.Error())
			}
		}
	}
	return out
}

func (m *Volumes) unstage(ctx context.Context, s stagedAt) error {
	if m.cfg.Drivers == nil {
		if err := mounts.Unmount(ctx, s.target, m.cfg.Timeout); err != nil {
			return err
		}
	} else if s.record[plain] == "" {
		d, err := m.cfg.Drivers.Get(s.record[driverName])
		if err != nil {
			return err
		}
		if err := m.onlyStaged(s); err != nil {
			return err
		}
		// Whatever comes of it, a pod that wants the volume now has it staged anew. A disk that is too full for this
		// note must not keep the volume here.
		s.record[done] = ""
		noted := s.write(s.dir)
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
		defer cancel()
		if _, err := d.NodeUnstageVolume(ctx, &spec.NodeUnstageVolumeRequest{VolumeId: s.record[volumeHandle], StagingTargetPath: s.target}); err != nil {
			return errors.Join(fmt.Errorf("UnmountDevice: driver %s: %w", d.Name(), err), noted)
		}
	}
	if s.block {
		if err := removeLeftovers(s.target); err != nil {
			return err
		}
	}
	if err := m.forgetStaging(s.block, s.record[specVolID], s.target); err != nil {
		return err
	}
	if s.record[attachable] != "" && m.cfg.Changed != nil {
		m.cfg.Changed()
	}
	return nil
}
