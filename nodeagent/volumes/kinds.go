package volumes

import (
	"context"
	"errors"
	"fmt"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// findPlugin returns the plugin that handles the volume, or nil if this node does not support its type.
func (m *Manager) findPlugin(v *kind.Volume) kind.Kind {
	for _, k := range m.kinds {
		if k.Is(v) {
			return k
		}
	}
	return nil
}

// newPluginVolume returns the description of a pod's volume that plugins receive, without its PV and PVC.
func (m *Manager) newPluginVolume(pod *v1.Pod, v *v1.Volume) *kind.Volume {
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

// refreshPluginVolume refreshes a volume if its plugin is a kind.Refresher.
func (m *Manager) refreshPluginVolume(ctx context.Context, pod *v1.Pod, v *v1.Volume) error {
	vol := m.newPluginVolume(pod, v)
	if claimed(v) {
		if !m.anyPluginSupportsRefresh() {
			return nil
		}
		old, ok := m.savedBinding(pod.UID, v.Name)
		if !ok {
			return nil // the volume is not mounted yet, or its type needs no refresh
		}
		fresh, err := m.bound(ctx, pod, v)
		// Keep the saved binding if the API server is down, or the PVC was deleted or recreated under the same name.
		if err != nil || fresh.Claim.UID != old.Claim.UID || fresh.PV.Name != old.PV.Name {
			fresh = old
		}
		vol.PV, vol.Claim = fresh.PV, fresh.Claim
	}
	r, ok := m.findPlugin(vol).(kind.Refresher)
	if !ok {
		return nil
	}
	if err := r.Refresh(ctx, vol); err != nil {
		return err
	}
	if claimed(v) {
		return m.saveBinding(pod.UID, v.Name, pvcBinding{PV: vol.PV, Claim: vol.Claim})
	}
	return nil
}

func (m *Manager) anyPluginSupportsRefresh() bool {
	for _, k := range m.kinds {
		if _, ok := k.(kind.Refresher); ok {
			return true
		}
	}
	return false
}

// releasePluginVolumes tears down a pod's volumes in every plugin.
func (m *Manager) releasePluginVolumes(ctx context.Context, uid types.UID) error {
	var errs []error
	for _, k := range m.kinds {
		if err := k.Release(ctx, uid); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// checkVolumeMode verifies that the pod's containers use a volume according to its volumeMode.
func checkVolumeMode(v *kind.Volume) error {
	mounted, device := uses(v.Pod, v.Name)
	switch {
	case v.Block() && mounted:
		return fmt.Errorf("volume %s has volumeMode Block, but is specified in volumeMounts", v.Name)
	case !v.Block() && device:
		return fmt.Errorf("volume %s has volumeMode Filesystem, but is specified in volumeDevices", v.Name)
	}
	return nil
}
