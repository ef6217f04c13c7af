package coordinator

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
)

const (
	// copyProblem marks a run after which only one host has the newest sets.
	copyProblem = "the backups have no second copy: "
	roomAdvice  = "free some space there, for example with `controld backup delete` or `controld volume erase`, or set backupDirectory, backupS3 or backupSSH in controld.yaml"
	// A run that lacks room gives up at most maxSetsGivenUp old sets, and none of the newest minSets. A short lack of
	// space therefore cannot erase the history.
	maxSetsGivenUp, minSets = 2, 3
)

// syncCopies returns the problem, if there is one. It does nothing for a configured destination.
func (s session) syncCopies(ctx context.Context, scrub bool) []string {
	if s.copies == nil {
		return nil
	}
	if err := s.copies.Sync(ctx, scrub); err != nil {
		return []string{copyProblem + err.Error()}
	}
	return nil
}

// repairPrimaryCopy reports whether it has replaced damaged files with those of another host.
func (c *coordinator) repairPrimaryCopy(ctx context.Context, s session) bool {
	if s.copies == nil {
		return false
	}
	changed, err := s.copies.RepairPrimary(ctx)
	if err != nil {
		c.log.Warn("cannot repair the backups from their second copy", "error", err)
	}
	return changed
}

// withoutRepairedCopy drops a run's problem with the second copy if a later run of the other kind has brought that up to date.
func withoutRepairedCopy(run, other *sitebackup.Run) *sitebackup.Run {
	isAboutCopy := func(problem string) bool { return strings.HasPrefix(problem, copyProblem) }
	if run == nil || other == nil || other.Phase != sitebackup.PhaseSucceeded || !other.Finished.After(run.Finished) || slices.ContainsFunc(other.Problems, isAboutCopy) {
		return run
	}
	rest := *run
	rest.Problems = slices.DeleteFunc(slices.Clone(run.Problems), isAboutCopy)
	return &rest
}

// saveVolumesThatFit is saveVolumes. If the on-site backups have too little room, it leaves out the volumes that need the
// most, so that one large volume does not cost the others their backup.
func (b *backupRun) saveVolumesThatFit(ctx context.Context, volumes []*volume) error {
	budget := b.session.budget
	if budget == nil {
		return b.saveVolumes(ctx, volumes)
	}
	volumes = slices.SortedStableFunc(slices.Values(volumes), func(x, y *volume) int { return cmp.Compare(b.expectedBytes(x), b.expectedBytes(y)) })
	for {
		pending := slices.DeleteFunc(slices.Clone(volumes), func(v *volume) bool { return v.Outcome != "" })
		if left, _ := budget.Room(); left <= 0 {
			b.leaveOutForRoom(pending...)
			return nil
		}
		budget.TakeOffered()
		err := b.saveVolumes(ctx, volumes)
		if !errors.Is(err, sitebackup.ErrFull) {
			return err
		}
		var largest *volume
		var largestBytes int64
		offered := budget.TakeOffered()
		for _, v := range slices.DeleteFunc(pending, func(v *volume) bool { return v.Outcome != "" }) {
			for repository := range maps.Keys(offered) {
				if !hasBase(repository, catalog.VolumeBase(v.UID)) {
					continue
				}
				if offered[repository] > largestBytes {
					largest, largestBytes = v, offered[repository]
				}
				if err := b.removeLeftovers(ctx, repository); err != nil {
					return err
				}
			}
		}
		if largest == nil {
			return err
		}
		b.leaveOutForRoom(largest)
	}
}

// expectedBytes is what a volume may add to the backups. One that they have is taken for small.
func (b *backupRun) expectedBytes(v *volume) int64 {
	if b.previous[v.UID].Snapshot != "" {
		return 0
	}
	return v.CapacityBytes
}

func (b *backupRun) leaveOutForRoom(volumes ...*volume) {
	for _, v := range volumes {
		v.leaveOut(sitebackup.Failed, "there is no room for it, because "+b.session.budget.Describe()+": "+roomAdvice)
	}
}

// removeLeftovers frees the space of an upload that has not finished.
func (b *backupRun) removeLeftovers(ctx context.Context, repository string) error {
	if !b.pruning.TryLock() {
		return nil
	}
	defer b.pruning.Unlock()
	sets, err := b.session.Sets(ctx)
	if err != nil || slices.ContainsFunc(sets, isUnreadable) {
		return err
	}
	needed := snapshotsOf(sets)[repository]
	if len(needed) == 0 {
		return b.session.DeleteRepository(ctx, repository)
	}
	if err := freeSpace(ctx, b.session, repository, needed, func(string) bool { return true }); err != nil {
		b.log.Warn("cannot remove the data of an unfinished upload", "repository", repository, "error", err)
	}
	return nil
}

// makeRoom gives up the oldest on-site sets if the next backup may not fit. The run has written its set.
func (b *backupRun) makeRoom(ctx context.Context) error {
	if b.session.budget == nil || !b.session.budget.IsLasting || b.isRetry || !b.pruning.TryLock() {
		return nil
	}
	defer b.pruning.Unlock()
	in, inventoryErr := b.source.inventory(ctx)
	restores, err := b.restores(ctx)
	if err := errors.Join(inventoryErr, err); err != nil {
		return err
	}
	for range maxSetsGivenUp {
		left, total := b.session.budget.Room()
		if left > total/10 {
			return nil
		}
		sets, err := b.session.Sets(ctx)
		if err != nil || left+historyBytes(sets) <= 0 { // In the second case, no deletion would help.
			return err
		}
		id := oldestDispensable(sets, b.set.Scheduled, in.volumes(), restores)
		if id == "" {
			return nil
		}
		b.log.Warn("giving up a backup set for lack of room", "id", id, "limit", b.session.budget.Describe())
		if err := b.removeSets(ctx, b.session, sets, []string{id}, func(string) bool { return false }); err != nil {
			return err
		}
	}
	return nil
}

// historyBytes estimates what the sets need beyond the newest one: about as much as each has added to the one before.
func historyBytes(sets []sitebackup.SetInfo) (bytes int64) {
	for _, set := range sets[:max(len(sets)-1, 0)] {
		for _, data := range set.Parts() {
			bytes += data.AddedBytes
		}
	}
	return bytes
}

// oldestDispensable returns "" if all sets must stay. A manual run gives up no scheduled set.
func oldestDispensable(sets []sitebackup.SetInfo, scheduled bool, existing []*volume, restores map[string]sitebackup.Restore) string {
	expired := policy{newest: 1}.expired(sets, existing, restores)
	series := slices.DeleteFunc(slices.Clone(sets), func(set sitebackup.SetInfo) bool { return set.Scheduled != scheduled })
	kept := series[:min(len(series), minSets)]
	for _, set := range slices.Backward(sets) {
		isKept := slices.ContainsFunc(kept, func(k sitebackup.SetInfo) bool { return k.ID == set.ID })
		if slices.Contains(expired, set.ID) && !isKept && (scheduled || !set.Scheduled) {
			return set.ID
		}
	}
	return ""
}
