package peer

import (
	"errors"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
)

// Space returns the raw space that the last health check found, up to the level at which Ceph stops all writes. It returns nil
// if the cluster has no Ceph, and an invalid Space if that check got no answer.
func (m *Manager) Space() *usage.Space {
	if _, err := m.connection(); errors.Is(err, errNotConnected) {
		return nil
	}
	if space := m.lastSpace.Load(); space != nil {
		return space
	}
	return &usage.Space{}
}

// usableSpace leaves out the last 5%, which Ceph does not fill.
func usableSpace(used, total int64) *usage.Space {
	return &usage.Space{Used: used, Available: max(total/100*95-used, 0)}
}

// withTimeLeft adds the forecast to the warning about Ceph's space. It creates that warning if Ceph is low on space before it
// has reached fillingUpPercent.
func withTimeLeft(warnings []health.Warning, left string, low bool) []health.Warning {
	i := slices.IndexFunc(warnings, func(w health.Warning) bool { return w.Code == health.CephFillingUp })
	if i < 0 && low {
		i, warnings = len(warnings), append(warnings, health.New(health.CephFillingUp, "", "Ceph's disks are filling up quickly"))
	}
	if i >= 0 && left != "" {
		warnings[i].Message += "; at the recent rate they will be full in " + left
	}
	return warnings
}
