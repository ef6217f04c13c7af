package upgrade

import (
	"fmt"

	"github.com/tripod-cluster/tripod/internal/records"
)

// FencingUsage reports whether the cluster depends on fencing.
type FencingUsage interface {
	// CheckUnused returns an error if it does, and the version of the fencing settings.
	CheckUnused() (records.Version, error)
}

// refuseReleaseWithoutFencing returns an error if the plan would install a release that predates fencing while fencing is
// in use. Such a peer grants no leases, and such a node would not stop its pods. The returned versions must guard the
// write of the plan.
func (k *Coordinator) refuseReleaseWithoutFencing(p Plan) ([]records.Version, error) {
	if k.Fencing == nil {
		return nil, nil
	}
	settings, inUse := k.Fencing.CheckUnused()
	if inUse == nil {
		return []records.Version{settings}, nil
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	for _, version := range p.versionsToInstall() {
		if !fencingFormat.readableBy(catalog, version, fencingFormat.current) {
			return nil, fmt.Errorf("version %s does not support fencing, and %w", version, inUse)
		}
	}
	return nil, nil
}
