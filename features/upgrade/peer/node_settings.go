package peer

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AddNodeSettings sets the time and supply settings in settings, from the local store. It does nothing unless
// settings.Trust is set, because their keys are derived from this peer's CAs, which must be current.
func (s *Server) AddNodeSettings(_ context.Context, settings *nodefeed.Settings) error {
	if settings.Trust == nil {
		return nil
	}
	var timeErr, supplyErr error
	settings.Time, timeErr = s.desired.timeSettings()
	settings.Supply, supplyErr = s.desired.supplySettings()
	return errors.Join(timeErr, supplyErr)
}

func (d *desiredStateProvider) supplySettings() (*nodefeed.Supply, error) {
	catalog, err := d.supply.Catalog()
	if err != nil {
		return nil, err
	}
	settings := &nodefeed.Supply{Images: catalog.Images > 0}
	if catalog.Packages > 0 {
		if settings.Apt, err = d.apt.aptSettings(); err != nil {
			return nil, err
		}
	}
	return settings, nil
}
