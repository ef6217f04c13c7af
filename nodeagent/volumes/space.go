package volumes

import (
	"context"
	"errors"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// ErrNotMeasured is returned for volumes that have no usage of their own: hostPath, image and raw block volumes.
var ErrNotMeasured = errors.New("volumes of this kind are not measured")

// Space returns the capacity and usage of a pod's volume. For a plain directory it adds up the files, and stops after
// maxBytes unless that is 0.
func (m *Manager) Space(ctx context.Context, pod *v1.Pod, v *v1.Volume, maxBytes int64) (kind.Space, error) {
	if v.HostPath != nil || v.Image != nil {
		return kind.Space{}, ErrNotMeasured
	}
	vol := m.newPluginVolume(pod, v)
	if claimed(v) {
		if b, ok := m.savedBinding(pod.UID, v.Name); ok {
			vol.PV, vol.Claim = b.PV, b.Claim
		}
	}
	if k, ok := m.findPlugin(vol).(kind.Measurer); ok {
		return k.Measure(ctx, vol)
	}
	isMounted, space := mounts.Is, usage.Space
	if mirrors(v) { // An emptyDir need not be local, because a sidecar can mount a remote file system on it.
		isMounted, space = mounts.IsLocal, usage.LocalSpace
	}
	mounted, err := isMounted(vol.Dir)
	if err != nil {
		return kind.Space{}, err
	}
	if claimed(v) && !mounted {
		return kind.Space{}, ErrNotMeasured
	}
	s, err := space(ctx, vol.Dir)
	if err != nil || mounted {
		return s, err
	}
	t, err := usage.Count(ctx, vol.Dir+"/.", maxBytes) // The path of an emptyDir may be a symbolic link.
	s.Used, s.InodesUsed = t.Bytes, t.Inodes
	return s, err
}
