package peer

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/ceph"
)

// fileSystemWarnings describes the problems of shared volumes that Ceph does not report.
func (c connection) fileSystemWarnings(ctx context.Context) []health.Warning {
	if c.FileSystem == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, slowStatusTimeout)
	defer cancel()
	return slices.Concat(c.managerWarnings(ctx), c.settingsWarnings(ctx), c.isolationWarnings(ctx))
}

func (c connection) managerWarnings(ctx context.Context) []health.Warning {
	instance, err := c.client().BlockedManager(ctx)
	if err != nil {
		return []health.Warning{unknownWarning("manager", "whether Ceph's manager works", err)}
	}
	if instance == 0 {
		return nil
	}
	warning := health.Newf(health.CephUnhealthy, "", "Ceph has evicted a client of its manager, so shared volumes cannot be created or changed")
	return []health.Warning{warning.WithSubject("manager").WithNextStep("Run `ceph mgr fail`.")}
}

func unknownWarning(subject, question string, err error) health.Warning {
	return health.Newf(health.CephHealthUnknown, "", "it is not known %s: %v", question, err).WithSubject(subject)
}

// settingsWarnings finds what `controld storage connect` refuses, because an administrator can change it later.
func (c connection) settingsWarnings(ctx context.Context) (warnings []health.Warning) {
	if c.SetUpByTripod {
		return nil
	}
	problems, err := c.client().UnsafeSettings(ctx)
	if err != nil {
		return []health.Warning{unknownWarning("settings", "whether Ceph's settings are safe", err)}
	}
	if len(problems) == 0 {
		return nil
	}
	return []health.Warning{health.Newf(health.CephVolumeAtRisk, "", "%s", strings.Join(problems, "; ")).WithSubject("settings")}
}

// isolationWarnings names the copies that have the RADOS namespace of another volume, as those of Ceph's manager do.
func (c connection) isolationWarnings(ctx context.Context) (warnings []health.Warning) {
	records, err := c.client().VolumeRecords(ctx, "")
	if err != nil {
		return []health.Warning{unknownWarning("isolation", "whether the volumes are isolated", err)}
	}
	maps.DeleteFunc(records, func(_ string, r ceph.VolumeRecord) bool { return r.Location == nil })
	volumesIn := map[string]int{}
	for _, r := range records {
		volumesIn[r.Location.Namespace]++
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r := records[name]
		if volumesIn[r.Location.Namespace] == 1 || strings.HasSuffix(r.Location.Namespace, "_"+name) { // Ceph names it after the source.
			continue
		}
		warnings = append(warnings, health.Newf(health.CephVolumeAtRisk, "", "the volume %s of the PVC %s is a copy that has the RADOS "+
			"namespace of its source, so root on a node with one of them can reach both: replace the PVC with a clone of it", name, r.Claim).WithSubject(name))
	}
	return warnings
}
