package peer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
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

// isolationWarnings names the volumes that the leader has yet to migrate.
func (c connection) isolationWarnings(ctx context.Context) (warnings []health.Warning) {
	states, err := c.client().ExposedVolumes(ctx)
	if err != nil {
		return []health.Warning{unknownWarning("isolation", "whether the volumes are isolated", err)}
	}
	records, err := c.client().VolumeRecords(ctx, "")
	if err != nil {
		return []health.Warning{unknownWarning("isolation", "whether the volumes are isolated", err)}
	}
	volumesIn := map[string]int{}
	for _, r := range records {
		if r.Location != nil {
			volumesIn[r.Location.Namespace]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r, state := records[name], states[name]
		if state == "" && (r.Location == nil || volumesIn[r.Location.Namespace] == 1) {
			continue
		}
		const format = "the volume %s of the PVC %s shares its RADOS namespace with another volume or its snapshots, " +
			"so root on a node that mounts it can reach their data; %s"
		state = cmp.Or(state, "the leader has not begun to migrate it: if this lasts after the upgrade, see the leader's journal")
		warnings = append(warnings, health.Newf(health.CephVolumeAtRisk, "", format, name, r.Claim, state).WithSubject(name))
	}
	return warnings
}
