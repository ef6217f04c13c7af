package csi

import (
	"context"
	"fmt"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/nodeagent/usage"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Measure returns the usage of a published volume. If the driver does not support NodeGetVolumeStats, it queries the
// mounted file system.
func (m *Volumes) Measure(ctx context.Context, kv *kind.Volume) (kind.Space, error) {
	v := newVolume(kv)
	switch published, err := m.isPublished(v); {
	case err != nil:
		return kind.Space{}, err
	case !published:
		return kind.Space{}, fmt.Errorf("volume %s is not published to the pod", v.Name)
	}
	d, err := m.cfg.Drivers.Get(v.driver)
	if err != nil {
		return kind.Space{}, err
	}
	hasStats, err := d.Can(ctx, spec.NodeServiceCapability_RPC_GET_VOLUME_STATS)
	if err != nil {
		return kind.Space{}, err
	}
	switch {
	case !hasStats && v.rawBlock:
		size, err := deviceSize(m.publishTargetPath(v))
		return kind.Space{Capacity: size}, err
	case !hasStats:
		return usage.Space(ctx, m.publishTargetPath(v))
	}
	r, err := d.NodeGetVolumeStats(ctx, &spec.NodeGetVolumeStatsRequest{VolumeId: v.handle, VolumePath: m.publishTargetPath(v)})
	if err != nil {
		return kind.Space{}, fmt.Errorf("CSI driver %s: get the usage of volume %s: %w", v.driver, v.handle, err)
	}
	var s kind.Space
	for _, u := range r.GetUsage() {
		switch u.GetUnit() {
		case spec.VolumeUsage_BYTES:
			s.Capacity, s.Available, s.Used = u.GetTotal(), u.GetAvailable(), u.GetUsed()
		case spec.VolumeUsage_INODES:
			s.Inodes, s.InodesFree, s.InodesUsed = u.GetTotal(), u.GetAvailable(), u.GetUsed()
		}
	}
	return s, nil
}
