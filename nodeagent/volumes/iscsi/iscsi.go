// Package iscsi is the volume plugin for iSCSI volumes. It uses the host's open-iscsi.
//
// Each volume is checkpointed in its pod's directory before the login, so that it can be cleaned up after a crash. If
// noded created the session, it removes a LUN's devices when the last pod releases the LUN, and logs out when the last
// pod releases the target.
package iscsi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/blockdevice"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Secret reads a Secret that holds CHAP credentials.
type Secret func(ctx context.Context, namespace, name string) (map[string][]byte, error)

// Kind implements kind.Kind for iSCSI volumes.
type Kind struct {
	// Cluster must be set before the first use. It may be empty if Mount is never called.
	Cluster Cluster

	podsDir          string // the parent of the pod directories
	getSecret        Secret
	fsGroupApplier   *podfiles.FSGroupApplier
	initiator        initiator
	locksByTargetIQN sync.Map // IQN to chan struct{}; keeps one pod's logout from racing with another pod's login
	timeouts         struct{ attach, unmount, logout, releaseVolume, cancelGrace time.Duration }
}

// New returns the plugin for volumes below root/UID. secret may be nil if Mount is never called.
func New(root string, secret Secret) *Kind {
	k := &Kind{podsDir: root, getSecret: secret, fsGroupApplier: &podfiles.FSGroupApplier{Roots: []string{root}}, initiator: initiator{sysfsDir: "/sys", devDir: "/dev", nodeDBDir: "/var/lib/iscsi/nodes", legacyNodeDBDir: "/etc/iscsi/nodes"}}
	k.timeouts.attach = time.Minute       // for the target to respond and the LUN to appear
	k.timeouts.unmount = 30 * time.Second // for pending writes to reach the disk
	k.timeouts.logout = 30 * time.Second
	k.timeouts.releaseVolume = time.Minute   // for the whole release, which then continues in the background with a pod event
	k.timeouts.cancelGrace = 2 * time.Second // for a cancelled operation to return its own error
	return k
}

// disk identifies a LUN of a target.
type disk struct {
	IQN       string   `json:"iqn"`
	Portals   []string `json:"portals"` // ADDRESS:PORT of each portal of the target
	Interface string   `json:"interface"`
	LUN       int32    `json:"lun"`
}

// iscsiVolumeSource returns the iSCSI source of an inline volume or a PersistentVolume, or nil for other volume types.
func iscsiVolumeSource(v *kind.Volume) *v1.ISCSIPersistentVolumeSource {
	switch {
	case v.PV != nil:
		return v.PV.Spec.ISCSI
	case v.Source == nil || v.Source.ISCSI == nil:
		return nil
	}
	s := v.Source.ISCSI
	out := &v1.ISCSIPersistentVolumeSource{TargetPortal: s.TargetPortal, IQN: s.IQN, Lun: s.Lun, ISCSIInterface: s.ISCSIInterface, FSType: s.FSType, ReadOnly: s.ReadOnly,
		Portals: s.Portals, DiscoveryCHAPAuth: s.DiscoveryCHAPAuth, SessionCHAPAuth: s.SessionCHAPAuth, InitiatorName: s.InitiatorName}
	if s.SecretRef != nil {
		out.SecretRef = &v1.SecretReference{Name: s.SecretRef.Name}
	}
	return out
}

func diskFromVolumeSource(src *v1.ISCSIPersistentVolumeSource) disk {
	d := disk{IQN: src.IQN, Interface: src.ISCSIInterface, LUN: src.Lun}
	if d.Interface == "" {
		d.Interface = "default"
	}
	for _, p := range append([]string{src.TargetPortal}, src.Portals...) {
		if _, _, err := net.SplitHostPort(p); err != nil {
			p = net.JoinHostPort(strings.Trim(p, "[]"), "3260")
		}
		if !slices.Contains(d.Portals, p) {
			d.Portals = append(d.Portals, p)
		}
	}
	return d
}

// Is implements kind.Kind.
func (k *Kind) Is(v *kind.Volume) bool { return iscsiVolumeSource(v) != nil }

// Mount implements kind.Kind.
func (k *Kind) Mount(ctx context.Context, v *kind.Volume) (kind.Location, error) {
	src := iscsiVolumeSource(v)
	place := kind.Location{Path: v.Dir, Block: v.Block(), ReadOnly: v.ReadOnly || src.ReadOnly}
	if mounted, err := mounts.Is(v.Dir); err != nil || mounted {
		return place, err
	}
	if src.InitiatorName != nil && *src.InitiatorName != "" {
		return place, errors.New("a per-volume initiatorName is not supported by this node: set it in /etc/iscsi/initiatorname.iscsi on the host and remove it from the volume")
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, k.timeouts.attach)
	defer cancel()
	device, err := k.attach(timeoutCtx, v, src)
	if err != nil {
		return place, fmt.Errorf("LUN %d of iSCSI target %s: %w", src.Lun, src.IQN, err)
	}
	if place.Block {
		place.Path = device
		return place, nil
	}
	if err := v.AwaitWritePermission(ctx); err != nil {
		return place, err
	}
	spec := blockdevice.Spec{Device: device, Type: src.FSType, ReadOnly: place.ReadOnly}
	if v.PV != nil {
		spec.Options = kind.MountOptions(v.PV)
	}
	defer blockdevice.Lock(device)()
	return place, blockdevice.MountWithOwnership(ctx, spec, v.Dir, func(path string) error {
		if mounts.ReadOnly(path) {
			return nil
		}
		return k.fsGroupApplier.ApplyAndMount(v, path, func() error { return nil })
	})
}

// withTargetLock runs f while holding the target's lock, which serializes logins and logouts. It stops waiting when ctx
// is cancelled. f may then still be blocked on an unresponsive disk or a login, and keeps the lock until it returns.
func (k *Kind) withTargetLock(ctx context.Context, iqn string, f func() error) error {
	at, _ := k.locksByTargetIQN.LoadOrStore(iqn, make(chan struct{}, 1))
	lock := at.(chan struct{})
	select {
	case lock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("an earlier operation on this host is still waiting for the target: %w", ctx.Err())
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-lock }()
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done: // prefer the more specific error of f
		return err
	case <-time.After(k.timeouts.cancelGrace):
		return fmt.Errorf("the target does not respond: %w", ctx.Err())
	}
}

// attach logs in to the target if necessary and returns the LUN's device path.
func (k *Kind) attach(ctx context.Context, v *kind.Volume, src *v1.ISCSIPersistentVolumeSource) (device string, err error) {
	d := diskFromVolumeSource(src)
	if strings.Contains(d.IQN, "/") { // open-iscsi uses the IQN as a directory name
		return "", errors.New("invalid IQN: it must not contain /")
	}
	file, name := k.checkpointFile(v.Pod.UID, v.Name), uniqueVolumeName(v, d)
	var n checkpoint
	var known bool
	err = k.withTargetLock(ctx, d.IQN, func() error {
		if ctx.Err() != nil { // the pod may have terminated while waiting for the lock
			return ctx.Err()
		}
		sessions, err := k.initiator.sessionsForTarget(d.IQN)
		if err == nil {
			_, err = d.filterSessionsByPortal(ctx, sessions) // check before the checkpoint is written, which would keep the other target's session open
		}
		if err == nil {
			n, known, err = k.saveCheckpoint(file, d, len(sessions) > 0)
		}
		return err
	})
	if err == nil && name != "" && n.Granted != bootID() {
		err = k.acquireMountPermission(ctx, file, n, name)
	}
	if err != nil {
		return "", err
	}
	found := make(chan string, 1)
	err = k.withTargetLock(ctx, d.IQN, func() error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sessions, err := k.initiator.sessionsForTarget(d.IQN)
		if err != nil {
			return err
		}
		// One path is enough for a pod that already has the disk. multipathd monitors the others.
		if len(sessions) == 0 || n.Made && !known && len(sessions) < len(d.Portals) {
			settings, err := k.credentials(ctx, v, src)
			if err != nil {
				return err
			}
			if sessions, err = k.initiator.login(ctx, d, settings); err != nil {
				return err
			}
		}
		device, err := k.initiator.waitForDevice(ctx, sessions, d)
		found <- device
		return err
	})
	if err != nil {
		return "", err
	}
	return <-found, nil
}

// maxSettingLength is the maximum length of an open-iscsi setting. open-iscsi ignores a longer value and logs in
// without it.
const maxSettingLength = 255

// credentials returns the open-iscsi CHAP settings for the volume.
func (k *Kind) credentials(ctx context.Context, v *kind.Volume, src *v1.ISCSIPersistentVolumeSource) (map[string]string, error) {
	if !src.SessionCHAPAuth { // chapAuthDiscovery is ignored, because this plugin performs no discovery
		return nil, nil
	}
	if src.SecretRef == nil {
		return nil, errors.New("chapAuthSession is set, but secretRef is missing")
	}
	namespace := src.SecretRef.Namespace
	if namespace == "" {
		namespace = v.Pod.Namespace
	}
	secret, err := k.getSecret(ctx, namespace, src.SecretRef.Name)
	if err != nil {
		return nil, fmt.Errorf("get secret %s/%s for CHAP: %w", namespace, src.SecretRef.Name, err)
	}
	out := map[string]string{"node.session.auth.authmethod": "CHAP"}
	for _, key := range chapKeys {
		value := strings.TrimRight(string(secret[key]), "\r\n") // values that come from files often end in a newline
		switch {
		case value == "":
		case strings.ContainsAny(value, "\r\n"):
			return nil, fmt.Errorf("secret %s/%s: %s has a line break in it", namespace, src.SecretRef.Name, key)
		case len(value) > maxSettingLength:
			return nil, fmt.Errorf("secret %s/%s: %s has %d characters, but open-iscsi accepts at most %d", namespace, src.SecretRef.Name, key, len(value), maxSettingLength)
		default:
			out[key] = value
		}
	}
	if out["node.session.auth.password"] == "" {
		return nil, fmt.Errorf("secret %s/%s has no node.session.auth.password", namespace, src.SecretRef.Name)
	}
	return out, nil
}

// Release implements kind.Kind.
func (k *Kind) Release(ctx context.Context, uid types.UID) error {
	var errs []error
	for _, file := range k.checkpointFiles(uid) {
		n, err := readCheckpoint(file)
		if err == nil {
			err = k.unmount(ctx, uid, strings.TrimSuffix(filepath.Base(file), ".json"))
		}
		if err == nil {
			timeoutCtx, cancel := context.WithTimeout(ctx, k.timeouts.releaseVolume)
			err = k.withTargetLock(timeoutCtx, n.Disk.IQN, func() error { return k.releaseVolume(ctx, file, n) })
			cancel()
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("release LUN %d of iSCSI target %s: %w", n.Disk.LUN, n.Disk.IQN, err))
		}
	}
	return errors.Join(errs...)
}

func (k *Kind) releaseVolume(ctx context.Context, file string, n checkpoint) error {
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) { // an earlier attempt has finished in the meantime
		return nil
	}
	users, err := k.targetCheckpoints(n.Disk.IQN)
	if err != nil {
		return err
	}
	targetUsers, lunUsers := 0, 0
	for _, o := range users {
		targetUsers++
		if o.Disk.LUN == n.Disk.LUN {
			lunUsers++
		}
	}
	// The operator's session stays open, but another node must not get the disk before its unmount has completed.
	if !n.Made && lunUsers == 1 && n.Claim != "" {
		if err := k.initiator.checkLUNUnused(n.Disk); err != nil {
			return err
		}
	}
	if n.Made && lunUsers == 1 {
		sessions, err := k.initiator.sessionsForTarget(n.Disk.IQN)
		if err == nil {
			err = k.initiator.deleteDevices(ctx, sessions, n.Disk)
		}
		if err == nil && targetUsers == 1 {
			timeoutCtx, cancel := context.WithTimeout(ctx, k.timeouts.logout)
			err = k.initiator.logout(timeoutCtx, n.Disk.IQN, sessions)
			cancel()
		}
		if err != nil {
			return err
		}
	}
	if err := os.Remove(file); err != nil {
		return err
	}
	if n.Claim != "" && k.Cluster.Changed != nil {
		k.Cluster.Changed()
	}
	return nil
}

// unmount unmounts a volume and its subPath mounts. A timeout is not an error here, because release keeps the session
// while the device is busy.
func (k *Kind) unmount(ctx context.Context, uid types.UID, volume string) error {
	dir := filepath.Join(k.podsDir, string(uid))
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	below, err := mounts.Table(dir)
	if err != nil {
		return err
	}
	for _, m := range slices.Backward(below) {
		rel := strings.TrimPrefix(m.Mountpoint, dir+"/")
		if rel == "volumes/"+volume || rel == "volumes/"+volume+".new" || strings.HasPrefix(rel, "subpaths/"+volume+"/") {
			if err := mounts.Unmount(ctx, m.Mountpoint, k.timeouts.unmount); err != nil && !errors.Is(err, mounts.ErrUnmountTimeout) {
				return err
			}
		}
	}
	return nil
}

// Pods implements kind.Kind.
func (k *Kind) Pods() []types.UID {
	var out []types.UID
	for _, f := range k.checkpointFiles("*") {
		if uid := types.UID(filepath.Base(filepath.Dir(filepath.Dir(f)))); !slices.Contains(out, uid) {
			out = append(out, uid)
		}
	}
	return out
}
