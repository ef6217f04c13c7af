package peer

import (
	"context"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AddNodeSettings sets the supply settings in settings, from the local store. It does nothing unless
// settings.Trust is set, because their keys are derived from this peer's CAs, which must be current.
func (s *Server) AddNodeSettings(_ context.Context, settings *nodefeed.Settings) error {
	if settings.Trust == nil {
		return nil
	}
	var err error
	settings.Supply, err = s.supplySettings()
	return err
}

func (s *Server) supplySettings() (*nodefeed.Supply, error) {
	catalog, err := s.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	settings := &nodefeed.Supply{Images: catalog.Images > 0}
	if catalog.Packages > 0 {
		if settings.Apt, err = s.AptSettings(); err != nil {
			return nil, err
		}
	}
	return settings, nil
}
