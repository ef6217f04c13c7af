package csi

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Refresh maintains a mounted volume. It performs a pending expansion, allows a detach if the driver no longer requires
// attachment, and publishes the volume again if the driver sets requiresRepublish, for example to receive new tokens. A
// failure leaves the pod's mount in place.
func (m *Volumes) Refresh(ctx context.Context, kv *kind.Volume) error {
	v := newVolume(kv)
	if published, err := m.isPublished(v); err != nil || !published {
		return err
	}
	csiDriver, err := m.cfg.Describe(ctx, v.driver)
	if err != nil {
		return fmt.Errorf("CSIDriver %s: %w", v.driver, err)
	}
	if !requiresAttach(v, csiDriver) {
		if err := m.withVolumeLock(ctx, v.key(), func(context.Context) error { return m.allowDetach(v) }); err != nil {
			return err
		}
	}
	republish := csiDriver != nil && csiDriver.Spec.RequiresRepublish != nil && *csiDriver.Spec.RequiresRepublish
	if !republish && (v.PV == nil || v.Claim == nil) {
		return nil
	}
	return m.withVolumeLock(ctx, v.key(), func(ctx context.Context) error {
		if published, err := m.isPublished(v); err != nil || !published {
			return err
		}
		d, err := m.cfg.Drivers.Get(v.driver)
		if err != nil {
			return err
		}
		if err := m.expandIfNeeded(ctx, d, v); err != nil || !republish {
			return err
		}
		var at attachment
		if requiresAttach(v, csiDriver) {
			if at, err = m.checkAttachment(ctx, v); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
		defer cancel()
		req, err := m.publishRequest(ctx, d, csiDriver, v, at)
		if err != nil {
			return err
		}
		if _, err := d.NodePublishVolume(ctx, req); err != nil {
			return fmt.Errorf("publish volume %q again: driver %s: %w", v.name, v.driver, err)
		}
		return nil
	})
}
