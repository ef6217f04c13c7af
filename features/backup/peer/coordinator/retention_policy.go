package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// policy decides which sets stay. It never reads the clock: it orders the sets by their sequence numbers, and counts only
// the days, weeks and months that have a set. A pause of the backups therefore expires nothing, and a set with a wrong date
// displaces at most one set for each rule.
type policy struct{ newest, daily, weekly, monthly int }

func newPolicy(c peer.Config) policy {
	return policy{newest: max(c.BackupKeep, 1), daily: c.BackupKeepDaily, weekly: c.BackupKeepWeekly, monthly: c.BackupKeepMonthly}
}

// expired returns the sets that retention deletes. sets is ordered from the newest. Scheduled and manual sets are separate
// series, so that neither displaces the other. Inherited sets are in neither, because they may have another site's data.
func (p policy) expired(sets []sitebackup.SetInfo, existing []*volume, restores map[string]sitebackup.Restore) (ids []string) {
	var kept []string
	for _, scheduled := range []bool{true, false} {
		series := slices.DeleteFunc(slices.Clone(sets), func(set sitebackup.SetInfo) bool {
			return isUnreadable(set) || set.Inherited || set.Scheduled != scheduled
		})
		kept = slices.Concat(kept, newestSets(series, p.newest), lastCopies(series, existing),
			onePerPeriod(series, p.daily, dayOf), onePerPeriod(series, p.weekly, weekOf), onePerPeriod(series, p.monthly, monthOf))
	}
	for _, set := range sets {
		if !isUnreadable(set) && set.CheckDeletable() == nil && !slices.Contains(kept, set.ID) && sitebackup.CheckUnneeded(set.ID, maps.Values(restores)) == nil {
			ids = append(ids, set.ID)
		}
	}
	return ids
}

// grade orders the sets from the most useful.
type grade int

const (
	// whole means that a set has everything that a backup can save. It is still partial if the site has an unsupported volume.
	whole grade = iota
	// lacksHosts is apart from lacksData, because one unreadable configuration file can make all sets of a site partial.
	lacksHosts
	lacksData
)

func gradeOf(set sitebackup.SetInfo) grade {
	hasFailed := func(v sitebackup.Volume) bool { return v.Outcome == sitebackup.Failed }
	switch {
	case set.State == sitebackup.Damaged || len(set.MissingSupply) > 0 || slices.ContainsFunc(set.Volumes, hasFailed):
		return lacksData
	case len(set.MissingHosts) > 0:
		return lacksHosts
	}
	return whole
}

// newestSets returns the newest n whole sets, and up to n sets of each other grade from the same time.
func newestSets(sets []sitebackup.SetInfo, n int) (ids []string) {
	counts := map[grade]int{}
	for _, set := range sets {
		if counts[whole] == n {
			break
		}
		g := gradeOf(set)
		if counts[g]++; counts[g] <= n {
			ids = append(ids, set.ID)
		}
	}
	return ids
}

// lastCopies returns the last good set of each existing volume, and the newest set with its data.
func lastCopies(sets []sitebackup.SetInfo, existing []*volume) (ids []string) {
	needsSet, hasCopy := map[string]bool{}, map[string]bool{}
	for _, v := range existing {
		needsSet[v.UID] = v.Outcome != sitebackup.Excluded
	}
	for _, set := range sets {
		for _, v := range set.Volumes {
			// The newest copy stays even if its repository is damaged, because most of it may be readable.
			if needsSet[v.UID] && v.Outcome == sitebackup.Saved && (isGood(set, v) || !hasCopy[v.UID]) {
				needsSet[v.UID], hasCopy[v.UID] = !isGood(set, v), true
				ids = append(ids, set.ID)
			}
		}
	}
	return slices.Compact(ids)
}

// period identifies a day, a week or a month.
type period struct{ year, number int }

func dayOf(t time.Time) period   { return period{t.Year(), t.YearDay()} }
func monthOf(t time.Time) period { return period{t.Year(), int(t.Month())} }

func weekOf(t time.Time) period {
	year, week := t.ISOWeek()
	return period{year, week}
}

// onePerPeriod returns the best set of each of the last n periods. Among equals, it chooses the first that was written, so
// that a clock that has gone back cannot replace an old set with a new one of the same date.
func onePerPeriod(sets []sitebackup.SetInfo, n int, periodOf func(time.Time) period) (ids []string) {
	best := map[period]sitebackup.SetInfo{}
	for _, set := range sets {
		p := periodOf(set.Started.UTC())
		if other, seen := best[p]; !seen && len(best) < n || seen && compareUsefulness(set, other) <= 0 {
			best[p] = set
		}
	}
	for _, set := range best {
		ids = append(ids, set.ID)
	}
	return ids
}

// compareUsefulness is negative if a lacks less than b.
func compareUsefulness(a, b sitebackup.SetInfo) int {
	losses := func(set sitebackup.SetInfo) int { return len(failuresOf(set.Set)) + len(set.Damage) }
	return cmp.Or(cmp.Compare(gradeOf(a), gradeOf(b)), cmp.Compare(losses(a), losses(b)))
}
