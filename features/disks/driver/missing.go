package driver

import (
	"context"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/disks"
)

// lookUpVolume looks up a volume that a pod needs, and its pool. It records the volume as missing if it does not exist or its
// pool is no longer configured. A pool whose disk is unavailable reports that in its own status.
func (d *Driver) lookUpVolume(ctx context.Context, handle string) (b disks.Backend, v disks.Volume, err error) {
	b, _, err = d.resolveHandle(handle)
	missing := err != nil
	if err == nil {
		if v, err = existingVolume(ctx, b, handle); disks.CodeOf(err) == disks.NotFound {
			missing, err = true, d.missingVolumeError(ctx, b, handle)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if missing {
		if d.missingVolumesByHandle == nil {
			d.missingVolumesByHandle = map[string]string{}
		}
		d.missingVolumesByHandle[handle] = err.Error()
	} else {
		delete(d.missingVolumesByHandle, handle)
	}
	return b, v, err
}

func (d *Driver) missingVolumeError(ctx context.Context, b disks.Backend, handle string) error {
	return disks.Errorf(disks.NotFound, "%s", disks.MissingVolumeMessage(handle, d.cfg.Node, b.Pool(ctx).Where))
}

// Missing returns a message, including the remedy, for each missing volume that a pod on this node is waiting for.
// isNeeded reports whether a pod still needs the volume with a handle.
func (d *Driver) Missing(isNeeded func(handle string) bool) (out []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.missingVolumesByHandle, func(handle, _ string) bool { return !isNeeded(handle) })
	for _, handle := range slices.Sorted(maps.Keys(d.missingVolumesByHandle)) {
		out = append(out, d.missingVolumesByHandle[handle])
	}
	return out
}
