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

// refuseReleaseWithout returns an error if the plan would install a release that predates fencing or Ceph while that is in
// use. Such a release would neither grant leases and stop fenced pods, nor attach and unmount volumes. usage may be nil.
// The returned versions must guard the write of the plan.
func (k *Coordinator) refuseReleaseWithout(p Plan, format packageFormat, usage interface {
	CheckUnused() (records.Version, error)
}) ([]records.Version, error) {
	if usage == nil {
		return nil, nil
	}
	settings, inUse := usage.CheckUnused()
	if inUse == nil {
		return []records.Version{settings}, nil
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	for _, version := range p.versionsToInstall() {
		if !format.readableBy(catalog, version, format.current) {
			return nil, fmt.Errorf("version %s does not support %s, and %w", version, format.name, inUse)
		}
	}
	return nil, nil
}
