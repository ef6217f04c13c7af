// Package csi mounts volumes of CSI drivers.
//
// What a driver is asked for is noted on the host before, in the files and at the paths
// that kubelet has for it, and forgotten when the driver has taken it back. So whoever of
// noded, the driver and the host dies in the middle of a call, the next look finds what may
// be there, and asks again: drivers answer to a call that came before as to the first one.
//
//	pods/UID/volumes/kubernetes.io~csi/NAME/mount          published to a pod
//	plugins/kubernetes.io/csi/DRIVER/HASH/globalmount      staged for all pods of the node
//
// with vol_data.json beside each; block.go has the paths of devices. One lock for each
// volume keeps its calls apart. A call that is under way is never taken back: who waits for
// it may leave, the next one waits until it has ended.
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

// Config of Volumes.
type Config struct {
	// Root is where drivers look: /var/lib/kubelet. Pods of theirs mount directories below it.
	Root   string
	Node   string // its name
	Client kubernetes.Interface
	// Drivers are those that registered. Where there are none to come, as when the host leaves its
	// cluster, it is nil: what is mounted is taken off without them. The rest may be nil then.
	Drivers *csi.Drivers
	// Describe returns the CSIDriver object of a driver, nil where there is none.
	Describe func(ctx context.Context, driver string) (*storagev1.CSIDriver, error)
	// Tell has the node's status say which volumes are in use, as InUse has them, and returns the
	// Node as the API has it then.
	Tell func(context.Context) (*v1.Node, error)
	// Changed says that InUse has become shorter, which need not be told at once.
	Changed func()
	// Own gives the files at path, where the pod has the volume, to the pod's fsGroup; nil: podfiles.ApplyFSGroup.
	Own func(v *kind.Volume, path string) error
	// Token returns a token of the pod's service account.
	Token func(ctx context.Context, pod *v1.Pod, audience string, seconds *int64) (authenticationv1.TokenRequestStatus, error)
	// Timeout is what a driver has for one call; 0: csi.Timeout.
	Timeout time.Duration
	Log     *slog.Logger
}

// Volumes is the kind of volume that CSI drivers make.
type Volumes struct {
	cfg Config

	mu      sync.Mutex
	locks   map[string]*lock // by volume.key
	wanted  map[string]*want // by volume.key
	trials  map[string]bool  // targets that this process made for a call that has not succeeded yet
	bare    map[string]bool  // targets of calls that succeeded and mounted nothing there
	orphans chan struct{}
}

// New makes the kind.
func New(cfg Config) *Volumes {
	cfg.Timeout = cmp.Or(cfg.Timeout, csi.Timeout)
	if cfg.Own == nil {
		cfg.Own = podfiles.ApplyFSGroup
	}
	return &Volumes{cfg: cfg, locks: map[string]*lock{}, wanted: map[string]*want{}, trials: map[string]bool{}, bare: map[string]bool{},
		orphans: make(chan struct{}, 1)}
}

// Is says whether a CSI driver has the volume.
func (m *Volumes) Is(v *kind.Volume) bool {
	return v.PV != nil && v.PV.Spec.CSI != nil || v.Source != nil && v.Source.CSI != nil
}

// volume is what a driver is asked for.
type volume struct {
	*kind.Volume
	driver, handle string
	name           string // of the directory: the PersistentVolume's, or the one in the pod
	block          bool
	label          string // SELinux's, with which it is mounted; empty: without
}

func of(v *kind.Volume) volume {
	if v.PV == nil {
		return volume{Volume: v, driver: v.Source.CSI.Driver, name: v.Name,
			handle: fmt.Sprintf("csi-%x", sha256.Sum256([]byte(string(v.Pod.UID)+v.Name)))}
	}
	return volume{Volume: v, driver: v.PV.Spec.CSI.Driver, handle: v.PV.Spec.CSI.VolumeHandle, name: v.PV.Name,
		block: v.PV.Spec.VolumeMode != nil && *v.PV.Spec.VolumeMode == v1.PersistentVolumeBlock}
}

// key names a volume of a driver on this node.
func key(driver, handle string) string { return driver + "^" + handle }

func (v volume) key() string { return key(v.driver, v.handle) }

// Mount has the driver stage and publish the volume, unless it is there.
func (m *Volumes) Mount(ctx context.Context, kv *kind.Volume) (kind.Place, error) {
	v := of(kv)
	place := m.place(v)
	if there, err := m.answered(v); err != nil || there {
		m.want(v)
		return place, err
	}
	if _, err := m.cfg.Drivers.Get(v.driver); err != nil {
		return place, err
	}
	about, err := m.cfg.Describe(ctx, v.driver)
	if err != nil {
		return place, fmt.Errorf("CSIDriver %s: %w", v.driver, err)
	}
	if err := lives(about, v); err != nil {
		return place, err
	}
	if v.label, err = seLinuxLabel(about, v); err != nil {
		return place, err
	}
	m.want(v)
	attached, err := m.attached(ctx, v, about)
	if err != nil {
		return place, err
	}
	return place, m.inTurn(ctx, v.key(), func(ctx context.Context) error {
		if there, err := m.answered(v); err != nil || there {
			return err
		}
		if err := m.alone(v); err != nil {
			return err
		}
		for _, step := range []func(context.Context, *csi.Driver, *storagev1.CSIDriver, volume, attachment) error{m.stage, m.publish} {
			d, err := m.cfg.Drivers.Get(v.driver) // it may have registered anew since the last step
			if err != nil {
				return err
			}
			if err := step(ctx, d, about, v, attached); err != nil {
				return err
			}
		}
		return nil
	})
}

// lives checks that the driver has volumes that live as long as this one.
func lives(about *storagev1.CSIDriver, v volume) error {
	mode := storagev1.VolumeLifecyclePersistent
	if v.PV == nil {
		mode = storagev1.VolumeLifecycleEphemeral
	}
	if about == nil {
		if v.PV == nil {
			return fmt.Errorf("volume mode %q not supported by driver %s (no CSIDriver object)", mode, v.driver)
		}
		return nil
	}
	for _, m := range about.Spec.VolumeLifecycleModes {
		if m == mode {
			return nil
		}
	}
	return fmt.Errorf("volume mode %q not supported by driver %s (only supports %q)", mode, v.driver, about.Spec.VolumeLifecycleModes)
}

// alone refuses a volume for one pod that another pod of this node has.
func (m *Volumes) alone(v volume) error {
	if v.PV == nil || len(v.PV.Spec.AccessModes) != 1 || v.PV.Spec.AccessModes[0] != v1.ReadWriteOncePod {
		return nil
	}
	all, err := m.all()
	if err != nil {
		return err
	}
	for uid, have := range all {
		if uid != v.Pod.UID && slices.ContainsFunc(have, func(h held) bool { return h.key() == v.key() }) {
			return errors.New("volume uses the ReadWriteOncePod access mode and is already in use by another pod")
		}
	}
	return nil
}

// want is a volume that pods are to have: it stays staged, and in use, until they are released.
type want struct {
	pods     map[types.UID]bool
	attached bool      // or it must be, to be mounted
	since    time.Time // that is waited for
}

// want notes that a pod is to have the volume.
func (m *Volumes) want(v volume) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.wanted[v.key()] == nil {
		m.wanted[v.key()] = &want{pods: map[types.UID]bool{}}
	}
	m.wanted[v.key()].pods[v.Pod.UID] = true
}

// errEnded is the error of a pod that ended before its volume was there.
var errEnded = errors.New("the pod ended meanwhile")

// wants says whether the pod is to have the volume still. m.mu is held.
func (m *Volumes) wants(v volume) bool {
	w := m.wanted[v.key()]
	return w != nil && w.pods[v.Pod.UID]
}

// unwant notes that a pod is to have no volume any more.
func (m *Volumes) unwant(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k, w := range m.wanted {
		if delete(w.pods, uid); len(w.pods) == 0 {
			delete(m.wanted, k)
		}
	}
}

// lock keeps the calls for one volume apart. It is there while somebody holds it or waits.
type lock struct {
	held  chan struct{}
	users int
}

// inTurn runs f when no other call for the volume is under way. When ctx ends before f, it
// returns, and f ends in its own time.
func (m *Volumes) inTurn(ctx context.Context, key string, f func(context.Context) error) error {
	m.mu.Lock()
	turn := m.locks[key]
	if turn == nil {
		turn = &lock{held: make(chan struct{}, 1)}
		m.locks[key] = turn
	}
	turn.users++
	m.mu.Unlock()
	leave := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if turn.users--; turn.users == 0 {
			delete(m.locks, key)
		}
	}
	select {
	case turn.held <- struct{}{}:
	case <-ctx.Done():
		leave()
		return fmt.Errorf("another call for the volume is under way at its driver: %w", context.Cause(ctx))
	}
	done := make(chan error, 1)
	go func() {
		defer leave()
		defer func() { <-turn.held }()
		done <- f(context.WithoutCancel(ctx))
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the driver has not answered yet: %w", context.Cause(ctx))
	}
}

// Release has the drivers take back what a pod has of them, and what no other pod of this node
// needs. That the driver cannot take a volume off the node does not keep the pod: Run sees to it.
func (m *Volumes) Release(ctx context.Context, uid types.UID) error {
	m.unwant(uid) // a call that is under way for the pod is the last one
	have, err := m.ofPod(uid)
	if err != nil {
		return err
	}
	var errs []error
	for _, h := range have {
		errs = append(errs, m.unpublish(ctx, h))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := m.removePod(uid); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, unstageSoon)
	defer cancel()
	if !m.unstageUnused(soon) {
		select {
		case m.orphans <- struct{}{}:
		default:
		}
	}
	return nil
}

const (
	// unstageSoon is how long a pod's end waits for its volumes to leave the node. What
	// takes longer goes on behind it.
	unstageSoon  = 10 * time.Second
	unstageFirst = time.Second
	unstageMost  = 2 * time.Minute
)

// Run takes volumes off the node that no pod has any more and that could not be taken off
// when the last one ended, until ctx ends.
func (m *Volumes) Run(ctx context.Context) {
	pause := unstageFirst
	for {
		next := unstageMost
		if m.unstageUnused(ctx) {
			pause = unstageFirst
		} else {
			next, pause = pause, min(2*pause, unstageMost)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.orphans:
		case <-time.After(next):
		}
	}
}

func escape(name string) string { return strings.ReplaceAll(name, "/", "~") }

func (m *Volumes) podDir(uid types.UID) string { return filepath.Join(m.cfg.Root, "pods", string(uid)) }
