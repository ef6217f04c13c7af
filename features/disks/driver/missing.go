package driver

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
)

// missingVolumeTTL is how long a volume is reported as missing after a pod last requested it. The node agent retries every 15
// seconds, so an entry expires only after its pod is gone.
const missingVolumeTTL = 2 * time.Minute

// lookUpVolume looks up a volume that a pod needs, and its pool. It records the volume as missing if it does not exist or its
// pool is no longer configured. A pool whose disk is unavailable reports that in its own status.
func (d *Driver) lookUpVolume(ctx context.Context, handle string) (b disks.Backend, v disks.Volume, err error) {
	b, name, err := d.resolveHandle(handle)
	missing := err != nil
	if err == nil {
		if v, err = b.Volume(name); disks.CodeOf(err) == disks.NotFound {
			missing, err = true, d.missingVolumeError(ctx, b, handle)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if missing {
		if d.missingVolumesByHandle == nil {
			d.missingVolumesByHandle = map[string]missingVolume{}
		}
		d.missingVolumesByHandle[handle] = missingVolume{err.Error(), time.Now()}
	} else {
		delete(d.missingVolumesByHandle, handle)
	}
	return b, v, err
}

// missingVolume records a failed lookup of a volume that a pod needs.
type missingVolume struct {
	message       string
	lastRequested time.Time
}

func (d *Driver) missingVolumeError(ctx context.Context, b disks.Backend, handle string) error {
	return disks.Errorf(disks.NotFound, "%s", disks.MissingVolumeMessage(handle, d.cfg.Node, b.Pool(ctx).Where))
}

// Missing returns a message, including the remedy, for each missing volume that a pod on this node is waiting for.
func (d *Driver) Missing() (out []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.missingVolumesByHandle, func(_ string, m missingVolume) bool { return time.Since(m.lastRequested) > missingVolumeTTL })
	for _, handle := range slices.Sorted(maps.Keys(d.missingVolumesByHandle)) {
		out = append(out, d.missingVolumesByHandle[handle].message)
	}
	return out
}
