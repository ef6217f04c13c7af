package volumes

import (
	"context"
	"errors"
	"fmt"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// kindOf returns who makes the volume be there; nil: nobody of this node.
func (m *Manager) kindOf(v *kind.Volume) kind.Kind {
	for _, k := range m.kinds {
		if k.Is(v) {
			return k
		}
	}
	return nil
}

// told is what kinds are told of a volume of a pod, but for where its claim leads.
func (m *Manager) told(pod *v1.Pod, v *v1.Volume) *kind.Volume {
	out := &kind.Volume{Pod: pod, Name: v.Name, Dir: m.volumeDir(pod.UID, v.Name), Warn: func(reason, message string) { m.warn(pod, reason, message) }}
	if m.Note != nil {
		out.Note = func(reason, message string) {
			m.Note(pod, reason, message)
			if out.Claim != nil {
				m.Note(out.Claim, reason, message)
			}
		}
	}
	if claimed(v) {
		out.ReadOnly = v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ReadOnly
	} else {
		out.Source = &v.VolumeSource
	}
	return out
}

// refreshKind lets a volume's kind look after it, if it is one that does.
func (m *Manager) refreshKind(ctx context.Context, pod *v1.Pod, v *v1.Volume) error {
	vol := m.told(pod, v)
	if claimed(v) {
		if !m.anyRefresher() {
			return nil
		}
		old, ok := m.noted(pod.UID, v.Name)
		if !ok {
			return nil // not there yet, or of a kind that needs no looking after
		}
		fresh, err := m.bound(ctx, pod, v)
		// The API may be down, or the claim gone or replaced by another of its name: what the pod has, it keeps.
		if err != nil || fresh.Claim.UID != old.Claim.UID || fresh.PV.Name != old.PV.Name {
			fresh = old
		}
		vol.PV, vol.Claim = fresh.PV, fresh.Claim
	}
	r, ok := m.kindOf(vol).(kind.Refresher)
	if !ok {
		return nil
	}
	if err := r.Refresh(ctx, vol); err != nil {
		return err
	}
	if claimed(v) {
		return m.note(pod.UID, v.Name, bond{PV: vol.PV, Claim: vol.Claim})
	}
	return nil
}

func (m *Manager) anyRefresher() bool {
	for _, k := range m.kinds {
		if _, ok := k.(kind.Refresher); ok {
			return true
		}
	}
	return false
}

// releaseKinds takes down what a pod has of every kind.
func (m *Manager) releaseKinds(ctx context.Context, uid types.UID) error {
	var errs []error
	for _, k := range m.kinds {
		if err := k.Release(ctx, uid); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// fits says whether containers of the pod use a volume as what it is.
func fits(v *kind.Volume) error {
	mounted, device := uses(v.Pod, v.Name)
	switch {
	case v.Block() && mounted:
		return fmt.Errorf("volume %s has volumeMode Block, but is specified in volumeMounts", v.Name)
	case !v.Block() && device:
		return fmt.Errorf("volume %s has volumeMode Filesystem, but is specified in volumeDevices", v.Name)
	}
	return nil
}
