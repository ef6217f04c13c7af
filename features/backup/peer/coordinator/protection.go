package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
)

// protection decides which volumes lack a recent copy on another host.
type protection struct {
	now time.Time
	// interval is 0 if the schedule is off.
	interval time.Duration
	// isAlone is set for a site with one host and no destination.
	isAlone bool
	lastRun *sitebackup.Run
}

// problemOf returns why a volume is unprotected, or "". A new volume may wait for the next scheduled backup, unless none
// can come.
func (p protection) problemOf(v sitebackup.VolumeStatus) string {
	interval := cmp.Or(p.interval, time.Duration(peer.Default().BackupInterval))
	hasFailed := p.lastRun != nil && p.lastRun.Phase == sitebackup.PhaseFailed
	switch {
	case v.BoundSince.IsZero():
		return ""
	case !v.LastElsewhere.IsZero() && !isLate(v.LastElsewhere, interval, p.now):
		return ""
	case p.isAlone:
		return onsite.ErrOneHost.Error()
	case v.LastGood.After(v.LastElsewhere):
		return "only the volume's own host has its last backup: bring the other copy's host back, or run `controld backup create`"
	case v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported:
		return "the last backup has left it out: see `controld backup status`"
	case p.interval == 0:
		return "backupInterval is 0s: run `controld backup create`, or turn the schedule on"
	case hasFailed:
		return "the last backup has failed: see `controld backup status`"
	case !v.LastElsewhere.IsZero() || isLate(v.BoundSince, interval, p.now):
		return "the backups are late: run `controld backup create`"
	}
	return ""
}

// unprotectedWarnings returns one warning for each reason.
func unprotectedWarnings(volumes []sitebackup.VolumeStatus) (warnings []health.Warning) {
	const maxNames = 5
	byReason := map[string][]string{}
	for _, v := range volumes {
		if v.Unprotected != "" {
			byReason[v.Unprotected] = append(byReason[v.Unprotected], v.Key())
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := byReason[reason]
		listed := strings.Join(names[:min(len(names), maxNames)], ", ")
		if len(names) > maxNames {
			listed += fmt.Sprintf(" and %d more", len(names)-maxNames)
		}
		cause, _, _ := strings.Cut(reason, ":")
		warnings = append(warnings, health.Newf(health.VolumeUnprotected, "", "no other host has a recent copy of PVC %s, because %s", listed, reason).WithSubject(cause))
	}
	return warnings
}
