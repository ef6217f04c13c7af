// Package csi is the volume plugin that stages and publishes CSI volumes for pods.
//
// Each request to a driver is first recorded on disk, with kubelet's file format and paths, and the record is removed
// after the driver has undone the request. If noded, the driver or the host crashes during a call, the next sync finds
// the record and repeats the call, which is safe because CSI calls are idempotent.
//
//	pods/UID/volumes/kubernetes.io~csi/NAME/mount          a pod's target path
//	plugins/kubernetes.io/csi/DRIVER/HASH/globalmount      the staging path
//
// The record, vol_data.json, is next to each of these paths. block.go lists the paths of raw block volumes. A lock per
// volume serializes its calls. A call in progress is never cancelled: its caller may stop waiting, but the next call
// waits until it has finished.
package csi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Config configures Volumes.
type Config struct {
	// Root is kubelet's root directory, /var/lib/kubelet. Driver pods mount directories below it.
	Root   string
	Node   string // the name of the Node
	Client kubernetes.Interface
	// Drivers holds the registered drivers. It is nil if no driver will register, for example when the host leaves its
	// cluster. Volumes are then unmounted directly, and the remaining fields may be nil.
	Drivers *csi.Drivers
	// Describe returns a driver's CSIDriver object, or nil if it has none.
	Describe func(ctx context.Context, driver string) (*storagev1.CSIDriver, error)
	// Tell writes the result of InUse to the Node's status.volumesInUse and returns the updated Node.
	Tell func(context.Context) (*v1.Node, error)
	// Changed is called when a volume is removed from InUse. The status update may be deferred.
	Changed func()
	// Own applies the pod's fsGroup to the volume's files at path. It defaults to podfiles.ApplyFSGroup.
	Own func(v *kind.Volume, path string) error
	// Token returns a token of the pod's service account.
	Token func(ctx context.Context, pod *v1.Pod, audience string, seconds *int64) (authenticationv1.TokenRequestStatus, error)
	// Timeout limits each call to a driver. It defaults to csi.Timeout.
	Timeout time.Duration
	Log     *slog.Logger
}

// Volumes implements kind.Kind for CSI volumes.
type Volumes struct {
	cfg Config

	mu                      sync.Mutex
	locksByVolumeKey        map[string]*volumeLock    // by volume.key
	desiredByVolumeKey      map[string]*desiredVolume // by volume.key
	pendingNewTargetPaths   map[string]bool           // targets that this process first recorded and whose call has not yet succeeded
	targetPathsWithoutMount map[string]bool           // targets where the driver succeeded without creating a mount
	retryUnstage            chan struct{}
	// pendingSince is when a driver first answered that it is still busy with an unused volume, or nil.
	pendingSince atomic.Pointer[time.Time]
}

// New returns the CSI volume plugin.
func New(cfg Config) *Volumes {
	cfg.Timeout = cmp.Or(cfg.Timeout, csi.Timeout)
	if cfg.Own == nil {
		cfg.Own = podfiles.ApplyFSGroup
	}
	return &Volumes{cfg: cfg, locksByVolumeKey: map[string]*volumeLock{}, desiredByVolumeKey: map[string]*desiredVolume{}, pendingNewTargetPaths: map[string]bool{}, targetPathsWithoutMount: map[string]bool{},
		retryUnstage: make(chan struct{}, 1)}
}

// Is reports whether v is a CSI volume.
func (m *Volumes) Is(v *kind.Volume) bool {
	return v.PV != nil && v.PV.Spec.CSI != nil || v.Source != nil && v.Source.CSI != nil
}

// volume is a pod's volume together with its CSI identifiers.
type volume struct {
	*kind.Volume
	driver, handle string
	name           string // the directory name: the PersistentVolume's name, or an inline volume's name in the pod
	rawBlock       bool
	seLinuxLabel   string // the SELinux mount label, if any
}

func newVolume(v *kind.Volume) volume {
	if v.PV == nil {
		return volume{Volume: v, driver: v.Source.CSI.Driver, name: v.Name,
			handle: fmt.Sprintf("csi-%x", sha256.Sum256([]byte(string(v.Pod.UID)+v.Name)))}
	}
	return volume{Volume: v, driver: v.PV.Spec.CSI.Driver, handle: v.PV.Spec.CSI.VolumeHandle, name: v.PV.Name,
		rawBlock: v.PV.Spec.VolumeMode != nil && *v.PV.Spec.VolumeMode == v1.PersistentVolumeBlock}
}

// key identifies a CSI volume on this node.
func key(driver, handle string) string { return driver + "^" + handle }

func (v volume) key() string { return key(v.driver, v.handle) }

// Mount stages and publishes the volume, unless it is already published.
func (m *Volumes) Mount(ctx context.Context, kv *kind.Volume) (kind.Location, error) {
	v := newVolume(kv)
	location := m.location(v)
	if published, err := m.isPublished(v); err != nil || published {
		m.addDesiredVolume(v)
		return location, err
	}
	if _, err := m.cfg.Drivers.Get(v.driver); err != nil {
		return location, err
	}
	csiDriver, err := m.cfg.Describe(ctx, v.driver)
	if err != nil {
		return location, fmt.Errorf("CSIDriver %s: %w", v.driver, err)
	}
	if err := checkLifecycleMode(csiDriver, v); err != nil {
		return location, err
	}
	if v.seLinuxLabel, err = seLinuxLabel(csiDriver, v); err != nil {
		return location, err
	}
	m.addDesiredVolume(v)
	attached, err := m.waitForAttach(ctx, v, csiDriver)
	if err != nil {
		return location, err
	}
	if err := v.AwaitWritePermission(ctx); err != nil {
		return location, err
	}
	return location, m.withVolumeLock(ctx, v.key(), func(ctx context.Context) error {
		if published, err := m.isPublished(v); err != nil || published {
			return err
		}
		if err := m.checkReadWriteOncePod(v); err != nil {
			return err
		}
		for _, step := range []func(context.Context, *csi.Driver, *storagev1.CSIDriver, volume, attachment) error{m.stage, m.publish} {
			d, err := m.cfg.Drivers.Get(v.driver) // the driver may have registered again since the previous step
			if err != nil {
				return err
			}
			if err := step(ctx, d, csiDriver, v, attached); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkLifecycleMode verifies that the driver supports the volume's lifecycle mode, Persistent or Ephemeral.
func checkLifecycleMode(csiDriver *storagev1.CSIDriver, v volume) error {
	mode := storagev1.VolumeLifecyclePersistent
	if v.PV == nil {
		mode = storagev1.VolumeLifecycleEphemeral
	}
	if csiDriver == nil {
		if v.PV == nil {
			return fmt.Errorf("volume mode %q not supported by driver %s (no CSIDriver object)", mode, v.driver)
		}
		return nil
	}
	for _, m := range csiDriver.Spec.VolumeLifecycleModes {
		if m == mode {
			return nil
		}
	}
	return fmt.Errorf("volume mode %q not supported by driver %s (only supports %q)", mode, v.driver, csiDriver.Spec.VolumeLifecycleModes)
}

// checkReadWriteOncePod rejects a ReadWriteOncePod volume that another pod on this node uses.
func (m *Volumes) checkReadWriteOncePod(v volume) error {
	if v.PV == nil || len(v.PV.Spec.AccessModes) != 1 || v.PV.Spec.AccessModes[0] != v1.ReadWriteOncePod {
		return nil
	}
	all, err := m.allPodVolumes()
	if err != nil {
		return err
	}
	for uid, volumes := range all {
		if uid != v.Pod.UID && slices.ContainsFunc(volumes, func(h podVolume) bool { return h.volumeKey() == v.key() }) {
			return errors.New("volume uses the ReadWriteOncePod access mode and is already in use by another pod")
		}
	}
	return nil
}

// desiredVolume is a volume that pods need. It stays staged and in use until they are all released.
type desiredVolume struct {
	pods            map[types.UID]bool
	reportedInUse   bool      // whether InUse reports the volume
	attachWaitStart time.Time // when the wait for the attachment began
}

// addDesiredVolume records that a pod needs the volume.
func (m *Volumes) addDesiredVolume(v volume) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.desiredByVolumeKey[v.key()] == nil {
		m.desiredByVolumeKey[v.key()] = &desiredVolume{pods: map[types.UID]bool{}}
	}
	m.desiredByVolumeKey[v.key()].pods[v.Pod.UID] = true
}

// errPodTerminated means that the pod terminated before its volume was mounted.
var errPodTerminated = errors.New("the pod terminated before the volume was mounted")

// isDesired reports whether the pod still needs the volume. The caller must hold m.mu.
func (m *Volumes) isDesired(v volume) bool {
	w := m.desiredByVolumeKey[v.key()]
	return w != nil && w.pods[v.Pod.UID]
}

// IsNeeded reports whether a pod on this node has a driver's volume or waits for it.
func (m *Volumes) IsNeeded(driver, handle string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.desiredByVolumeKey[key(driver, handle)] != nil
}

// removeDesiredVolumesOfPod records that a pod no longer needs any volume.
func (m *Volumes) removeDesiredVolumesOfPod(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k, w := range m.desiredByVolumeKey {
		if delete(w.pods, uid); len(w.pods) == 0 {
			delete(m.desiredByVolumeKey, k)
		}
	}
}

// volumeLock serializes the calls for one volume. It exists only while it is held or waited for.
type volumeLock struct {
	semaphore chan struct{}
	refCount  int
}

// withVolumeLock runs f while holding the volume's lock. If ctx is cancelled first, it returns and f continues in the
// background.
func (m *Volumes) withVolumeLock(ctx context.Context, key string, f func(context.Context) error) error {
	m.mu.Lock()
	l := m.locksByVolumeKey[key]
	if l == nil {
		l = &volumeLock{semaphore: make(chan struct{}, 1)}
		m.locksByVolumeKey[key] = l
	}
	l.refCount++
	m.mu.Unlock()
	unref := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if l.refCount--; l.refCount == 0 {
			delete(m.locksByVolumeKey, key)
		}
	}
	select {
	case l.semaphore <- struct{}{}:
	case <-ctx.Done():
		unref()
		return fmt.Errorf("another CSI call for the volume is in progress: %w", context.Cause(ctx))
	}
	done := make(chan error, 1)
	go func() {
		defer unref()
		defer func() { <-l.semaphore }()
		done <- f(context.WithoutCancel(ctx))
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the driver has not responded yet: %w", context.Cause(ctx))
	}
}

// Release unpublishes a pod's volumes and unstages those that no other pod on this node needs. A failure to unstage
// does not block the pod's termination, because Run retries it.
func (m *Volumes) Release(ctx context.Context, uid types.UID) error {
	m.removeDesiredVolumesOfPod(uid) // no further mount call starts for this pod
	volumes, err := m.podVolumes(uid)
	if err != nil {
		return err
	}
	var errs []error
	for _, h := range volumes {
		errs = append(errs, m.unpublish(ctx, h))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := m.removePodDirs(uid); err != nil {
		return err
	}
	waitCtx, cancel := context.WithTimeout(ctx, unstageWaitTimeout)
	defer cancel()
	if len(m.unstageUnused(waitCtx)) > 0 {
		select {
		case m.retryUnstage <- struct{}{}:
		default:
		}
	}
	return nil
}

const (
	// unstageWaitTimeout is how long a terminating pod waits for its volumes to be unstaged. After that, unstaging continues
	// in the background.
	unstageWaitTimeout    = 10 * time.Second
	unstageInitialBackoff = time.Second
	unstageMaxBackoff     = 2 * time.Minute
)

// Run retries unstaging the volumes that no pod uses, until ctx is cancelled.
func (m *Volumes) Run(ctx context.Context) {
	pause := unstageInitialBackoff
	for {
		next := unstageMaxBackoff
		if len(m.unstageUnused(ctx)) == 0 {
			pause = unstageInitialBackoff
		} else {
			next, pause = pause, min(2*pause, unstageMaxBackoff)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.retryUnstage:
		case <-time.After(next):
		}
	}
}

func escapePathComponent(name string) string { return strings.ReplaceAll(name, "/", "~") }

func (m *Volumes) podDir(uid types.UID) string { return filepath.Join(m.cfg.Root, "pods", string(uid)) }
