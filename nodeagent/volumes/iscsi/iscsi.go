// Package iscsi is the volumes on disks of iSCSI targets, reached by the host's own
// open-iscsi.
//
// Whoever asks for a volume is noted below the pod's directory before its target is
// logged in to. So what a crash left is found, the last pod that leaves a disk has
// this host forget it, and the last one that leaves a target logs out of it, if
// noded logged in.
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

// Secret reads a Secret with the names and passwords of CHAP.
type Secret func(ctx context.Context, namespace, name string) (map[string][]byte, error)

// Kind is kind.Kind for iSCSI.
type Kind struct {
	// Cluster is set before first use, and may be left empty where nothing is mounted.
	Cluster Cluster

	root    string // the pods' directories
	secret  Secret
	owners  *podfiles.Owners
	host    host
	targets sync.Map // of chan struct{}, by name: one pod's end must not take a target from the next
	wait    struct{ attach, unmount, logout, release, word time.Duration }
}

// New makes the kind for volumes below root/UID. secret may be nil where nothing is mounted.
func New(root string, secret Secret) *Kind {
	k := &Kind{root: root, secret: secret, owners: &podfiles.Owners{Roots: []string{root}}, host: host{sys: "/sys", dev: "/dev", db: "/var/lib/iscsi/nodes", oldDB: "/etc/iscsi/nodes"}}
	k.wait.attach = time.Minute       // for a target to answer and its disk to appear
	k.wait.unmount = 30 * time.Second // for a disk to take what is not written yet
	k.wait.logout = 30 * time.Second
	k.wait.release = time.Minute  // for all that; then it goes on, and the pod's events say why it is still there
	k.wait.word = 2 * time.Second // for who is stopped to say what it waited for
	return k
}

// disk is one of a target's.
type disk struct {
	IQN       string   `json:"iqn"`
	Portals   []string `json:"portals"` // ADDRESS:PORT, ways to the same target
	Interface string   `json:"interface"`
	LUN       int32    `json:"lun"`
}

// source is a volume's, of the pod or of a claim.
func source(v *kind.Volume) *v1.ISCSIPersistentVolumeSource {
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

func diskOf(src *v1.ISCSIPersistentVolumeSource) disk {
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
func (k *Kind) Is(v *kind.Volume) bool { return source(v) != nil }

// Mount implements kind.Kind.
func (k *Kind) Mount(ctx context.Context, v *kind.Volume) (kind.Place, error) {
	src := source(v)
	place := kind.Place{Path: v.Dir, Block: v.Block(), ReadOnly: v.ReadOnly || src.ReadOnly}
	if there, err := mounts.Is(v.Dir); err != nil || there {
		return place, err
	}
	if src.InitiatorName != nil && *src.InitiatorName != "" {
		return place, errors.New("an initiatorName of a volume's own is not supported by this node: set the host's in /etc/iscsi/initiatorname.iscsi, and leave it out here")
	}
	within, cancel := context.WithTimeout(ctx, k.wait.attach)
	defer cancel()
	device, err := k.attach(within, v, src)
	if err != nil {
		return place, fmt.Errorf("disk %d of iSCSI target %s: %w", src.Lun, src.IQN, err)
	}
	if place.Block {
		place.Path = device
		return place, nil
	}
	spec := blockdevice.Spec{Device: device, Type: src.FSType, ReadOnly: place.ReadOnly}
	if v.PV != nil {
		spec.Options = kind.MountOptions(v.PV)
	}
	defer blockdevice.Alone(device)()
	return place, blockdevice.Show(ctx, spec, v.Dir, func(path string) error {
		if mounts.ReadOnly(path) {
			return nil
		}
		return k.owners.Take(v, path, func() error { return nil })
	})
}

// alone calls f while nobody else logs in to a target or out of it. Nobody waits longer than ctx lives. f may go on: in
// the kernel, where a disk does not answer, or with a login. Whoever comes next waits for its end.
func (k *Kind) alone(ctx context.Context, iqn string, f func() error) error {
	at, _ := k.targets.LoadOrStore(iqn, make(chan struct{}, 1))
	turn := at.(chan struct{})
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("others of this host have waited for the target since before: %w", ctx.Err())
	}
	ended := make(chan error, 1)
	go func() {
		defer func() { <-turn }()
		ended <- f()
	}()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-ended: // it knows best what it waited for
		return err
	case <-time.After(k.wait.word):
		return fmt.Errorf("the target does not answer: %w", ctx.Err())
	}
}

// attach logs in to the target, unless that is so, and returns the disk's device.
func (k *Kind) attach(ctx context.Context, v *kind.Volume, src *v1.ISCSIPersistentVolumeSource) (device string, err error) {
	d := diskOf(src)
	if strings.Contains(d.IQN, "/") { // open-iscsi has a directory of each target's name
		return "", errors.New("there is a / in this name, and in no target's")
	}
	file, name := k.noteFile(v.Pod.UID, v.Name), claim(v, d)
	var n note
	var known bool
	err = k.alone(ctx, d.IQN, func() error {
		if ctx.Err() != nil { // the pod may have ended meanwhile
			return ctx.Err()
		}
		sessions, err := k.host.sessions(d.IQN)
		if err == nil {
			_, err = d.atPortals(ctx, sessions) // before the record, which would keep the other target's session
		}
		if err == nil {
			n, known, err = k.note(file, d, len(sessions) > 0)
		}
		return err
	})
	if err == nil && name != "" && n.Granted != boot() {
		err = k.acquire(ctx, file, n, name)
	}
	if err != nil {
		return "", err
	}
	found := make(chan string, 1)
	err = k.alone(ctx, d.IQN, func() error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sessions, err := k.host.sessions(d.IQN)
		if err != nil {
			return err
		}
		// For a pod that has the disk, one way to it is enough: what became of the others is multipathd's to see.
		if len(sessions) == 0 || n.Made && !known && len(sessions) < len(d.Portals) {
			settings, err := k.credentials(ctx, v, src)
			if err != nil {
				return err
			}
			if sessions, err = k.host.login(ctx, d, settings); err != nil {
				return err
			}
		}
		device, err := k.host.device(ctx, sessions, d)
		found <- device
		return err
	})
	if err != nil {
		return "", err
	}
	return <-found, nil
}

// longest is how long a setting of open-iscsi may be. It leaves out longer ones, and logs in without.
const longest = 255

// credentials are the settings of open-iscsi for CHAP, by name.
func (k *Kind) credentials(ctx context.Context, v *kind.Volume, src *v1.ISCSIPersistentVolumeSource) (map[string]string, error) {
	if !src.SessionCHAPAuth { // chapAuthDiscovery is for a discovery, which is not needed here
		return nil, nil
	}
	if src.SecretRef == nil {
		return nil, errors.New("chapAuthSession is set, and no secretRef")
	}
	namespace := src.SecretRef.Namespace
	if namespace == "" {
		namespace = v.Pod.Namespace
	}
	secret, err := k.secret(ctx, namespace, src.SecretRef.Name)
	if err != nil {
		return nil, fmt.Errorf("get secret %s/%s for CHAP: %w", namespace, src.SecretRef.Name, err)
	}
	out := map[string]string{"node.session.auth.authmethod": "CHAP"}
	for _, key := range keys {
		value := strings.TrimRight(string(secret[key]), "\r\n") // files end with one
		switch {
		case value == "":
		case strings.ContainsAny(value, "\r\n"):
			return nil, fmt.Errorf("secret %s/%s: %s has a line break in it", namespace, src.SecretRef.Name, key)
		case len(value) > longest:
			return nil, fmt.Errorf("secret %s/%s: %s has %d characters, of which open-iscsi takes %d at most", namespace, src.SecretRef.Name, key, len(value), longest)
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
	for _, file := range k.files(uid) {
		n, err := read(file)
		if err == nil {
			err = k.unmount(ctx, uid, strings.TrimSuffix(filepath.Base(file), ".json"))
		}
		if err == nil {
			within, cancel := context.WithTimeout(ctx, k.wait.release)
			err = k.alone(within, n.Disk.IQN, func() error { return k.release(ctx, file, n) })
			cancel()
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("give back disk %d of iSCSI target %s: %w", n.Disk.LUN, n.Disk.IQN, err))
		}
	}
	return errors.Join(errs...)
}

func (k *Kind) release(ctx context.Context, file string, n note) error {
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) { // an earlier try has ended since
		return nil
	}
	ofTarget, ofDisk := 0, 0
	for _, o := range k.notes(n.Disk.IQN) {
		ofTarget++
		if o.Disk.LUN == n.Disk.LUN {
			ofDisk++
		}
	}
	if n.Made && ofDisk == 1 {
		sessions, err := k.host.sessions(n.Disk.IQN)
		if err == nil {
			err = k.host.forget(ctx, sessions, n.Disk)
		}
		if err == nil && ofTarget == 1 {
			within, cancel := context.WithTimeout(ctx, k.wait.logout)
			err = k.host.logout(within, n.Disk.IQN, sessions)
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

// unmount takes off a volume, and what containers have of it by a subPath. A disk that does not answer is left to
// itself for now: that it is in use keeps it here.
func (k *Kind) unmount(ctx context.Context, uid types.UID, volume string) error {
	dir := filepath.Join(k.root, string(uid))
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
			if err := mounts.Unmount(ctx, m.Mountpoint, k.wait.unmount); err != nil && !errors.Is(err, mounts.ErrLate) {
				return err
			}
		}
	}
	return nil
}

// Pods implements kind.Kind.
func (k *Kind) Pods() []types.UID {
	var out []types.UID
	for _, f := range k.files("*") {
		if uid := types.UID(filepath.Base(filepath.Dir(filepath.Dir(f)))); !slices.Contains(out, uid) {
			out = append(out, uid)
		}
	}
	return out
}
