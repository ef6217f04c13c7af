package csi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const recordFile = "vol_data.json"

// record is the content of vol_data.json, which is stored next to a volume's mount point. It has kubelet's keys and
// some that noded adds.
type record map[string]string

const (
	keyVolumeHandle   = "volumeHandle"
	keyDriverName     = "driverName"
	keySpecVolID      = "specVolID"
	keyNodeName       = "nodeName"
	keyAttachmentID   = "attachmentID"
	keyLifecycleMode  = "volumeLifecycleMode"
	keySELinuxContext = "seLinuxMountContext"

	// keyOperationDone is non-empty once the operation is complete. Before that it is present but empty, so its presence
	// identifies the records that noded wrote.
	keyOperationDone = "done"
	// keyAttachable is set for a volume that must be attached to this node before it is mounted.
	keyAttachable = "attachable"
)

func (r record) volumeKey() string { return key(r[keyDriverName], r[keyVolumeHandle]) }

// ownedByOtherAgent reports whether another node agent, such as a current or former kubelet on this host, wrote the record. noded
// must not tear down such a volume.
func (r record) ownedByOtherAgent() bool {
	_, own := r[keyOperationDone]
	return r != nil && !own
}

// readRecord returns the record in dir, or nil if there is none. A file left empty by a power failure counts as none,
// because no mount survives the reboot.
func readRecord(dir string) (record, error) {
	b, err := os.ReadFile(filepath.Join(dir, recordFile))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var r record
	if json.Unmarshal(b, &r) != nil || r[keyDriverName] == "" || r[keyVolumeHandle] == "" {
		return nil, nil
	}
	return r, nil
}

// write atomically replaces the record in dir. It does not fsync, because the mounts that the record describes do not
// survive a reboot either.
func (r record) write(dir string) error {
	r[keyOperationDone] += "" // ensure that the key is present
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, "."+recordFile)
	if err := os.WriteFile(tmp, append(b, '\n'), 0o600); err != nil {
		_ = os.Remove(tmp) // a full disk may have left a partial file
		return fmt.Errorf("write the CSI volume record: %w", err)
	}
	return os.Rename(tmp, filepath.Join(dir, recordFile))
}

// makeDirs creates path and its parents with no access for other users.
func makeDirs(path string) error { return os.MkdirAll(path, 0o750) }

// removeTarget removes an unmounted target path and the record next to it. The driver should already have removed the
// target. Files inside it are never deleted.
func removeTarget(target string) error {
	if mounted, err := mounts.Is(target); err != nil {
		return err
	} else if mounted {
		return fmt.Errorf("%s is still mounted", target)
	}
	dir := filepath.Dir(target)
	return removePaths(target, filepath.Join(dir, "."+recordFile), filepath.Join(dir, recordFile), dir)
}

// removePaths removes files and empty directories, ignoring those that do not exist.
func removePaths(paths ...string) error {
	for _, p := range paths {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// listDir returns the paths of a directory's entries. A missing directory counts as empty.
func listDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
		return nil, err
	}
	out := make([]string, len(entries))
	for i, e := range entries {
		out[i] = filepath.Join(dir, e.Name())
	}
	return out, nil
}

// podVolume is a volume that is, or may be, published to a pod.
type podVolume struct {
	record            // nil if a power failure occurred before it reached the disk
	recordDir  string // the directory of the record
	targetPath string
	rawBlock   bool
}

// podVolumes returns the CSI volumes that are recorded for a pod.
func (m *Volumes) podVolumes(uid types.UID) ([]podVolume, error) {
	var out []podVolume
	for _, block := range []bool{false, true} {
		kind := "volumes"
		if block {
			kind = volumeDevicesDir
		}
		dirs, err := listDir(filepath.Join(m.podDir(uid), kind, "kubernetes.io~csi"))
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			h := podVolume{recordDir: dir, targetPath: filepath.Join(dir, "mount"), rawBlock: block}
			if block {
				h.targetPath = m.devicePublishPath(filepath.Base(dir), uid)
			}
			if h.record, err = readRecord(dir); err != nil {
				return nil, err
			}
			if !h.ownedByOtherAgent() {
				out = append(out, h)
			}
		}
	}
	return out, nil
}

// allPodVolumes returns the CSI volumes of all pods on this node, by pod UID. After an error, callers must assume that
// any volume may be in use.
func (m *Volumes) allPodVolumes() (map[types.UID][]podVolume, error) {
	pods, err := listDir(filepath.Join(m.cfg.Root, "pods"))
	if err != nil {
		return nil, err
	}
	out := map[types.UID][]podVolume{}
	for _, p := range pods {
		uid := types.UID(filepath.Base(p))
		volumes, err := m.podVolumes(uid)
		if err != nil {
			return nil, err
		}
		if len(volumes) > 0 {
			out[uid] = volumes
		}
	}
	return out, nil
}

// Pods returns the pods that have CSI volumes on this node.
func (m *Volumes) Pods() []types.UID {
	all, err := m.allPodVolumes()
	if err != nil {
		m.cfg.Log.Warn("cannot list the CSI volumes of pods", "err", err)
	}
	return slices.Sorted(maps.Keys(all))
}

// removePodDirs removes the empty directories of a pod whose volumes are unpublished. Any other content belongs to another
// program and is kept.
func (m *Volumes) removePodDirs(uid types.UID) error {
	dir := m.podDir(uid)
	// Most pods have no directory here. Check first, because removing a missing path fails on a read-only file system.
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	for _, p := range []string{"volumes/kubernetes.io~csi", "volumes", "volumeDevices/kubernetes.io~csi", "volumeDevices", ""} {
		if err := os.Remove(filepath.Join(dir, p)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTEMPTY) {
			return err
		}
	}
	return nil
}
