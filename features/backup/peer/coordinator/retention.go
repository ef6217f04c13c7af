package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/configured"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/records"
)

func isUnreadable(set sitebackup.SetInfo) bool { return set.Format == 0 }

func countInherited(sets []sitebackup.SetInfo) (n int) {
	for _, set := range sets {
		if set.Inherited {
			n++
		}
	}
	return n
}

func isGood(set sitebackup.SetInfo, v sitebackup.Volume) bool {
	return v.Outcome == sitebackup.Saved && set.Damage[v.Data.Repository] == ""
}

func hasBase(repository, base string) bool { return strings.HasPrefix(repository, base+"-") }

// snapshotsOf returns the snapshots of the sets by repository.
func snapshotsOf(sets []sitebackup.SetInfo) map[string][]string {
	snapshots := map[string][]string{}
	add := func(d sitebackup.Data) {
		if d.Repository != "" {
			snapshots[d.Repository] = append(snapshots[d.Repository], d.Snapshot)
		}
	}
	for _, set := range sets {
		add(set.Site)
		for _, v := range set.Volumes {
			add(v.Data)
		}
	}
	return snapshots
}

func (c *coordinator) restores(ctx context.Context) (map[string]sitebackup.Restore, error) {
	if err := c.runs.Records.ReadIndex(ctx); err != nil {
		return nil, err
	}
	return records.List[sitebackup.Restore](c.runs.Records, sitebackup.RestoresPrefix)
}

func (c *coordinator) applyRetention(ctx context.Context, s session, hasLeftovers func(repository string) bool) error {
	if !c.pruning.TryLock() {
		c.log.Info("retention is left to the next backup, because a restore or `controld backup get` is reading the destination")
		return nil
	}
	defer c.pruning.Unlock()
	sets, err := s.Sets(ctx)
	if err != nil {
		return err
	}
	in, err := c.source.inventory(ctx)
	if err != nil {
		return err
	}
	restores, err := c.restores(ctx)
	if err != nil {
		return err
	}
	config := c.settings.current()
	if configured.Name(config) != s.destination { // This policy is meant for the new one.
		return errDestinationChanged
	}
	return c.removeSets(ctx, s, sets, newPolicy(config).expired(sets, in.volumes(), restores), hasLeftovers)
}

// delete removes a set and frees its space. The work outlasts the request, and a repeated request waits for it.
func (c *coordinator) delete(ctx context.Context, request sitebackup.SetRequest) error {
	if request.Set == "" {
		return errors.New("name the set to delete: see `controld backup list`")
	}
	title := "the deletion of set " + request.Set
	t := c.tasks.running()
	if t == nil || t.title != title {
		s, err := c.open(ctx, sitebackup.ReadWrite)
		if err != nil {
			return err
		}
		if t, err = c.tasks.acquire(ctx, title); err != nil {
			return err
		}
		go c.settings.stopOnChange(t, s.destination)
		go func() { t.finish(t.explain(c.deleteSet(t.ctx, s, request.Set))) }()
	}
	if err := t.wait(ctx); err != nil {
		return err
	}
	return t.err
}

func (c *coordinator) deleteSet(ctx context.Context, s session, id string) error {
	if !c.pruning.TryLock() {
		return errors.New("a restore or `controld backup get` is reading the destination: try again when it has finished (`controld backup status` shows the restores)")
	}
	defer c.pruning.Unlock()
	sets, err := s.Sets(ctx)
	if err != nil {
		return err
	}
	set, err := catalog.Select(sets, id)
	if err != nil {
		return err
	}
	if err := set.CheckDeletable(); err != nil {
		return err
	}
	restores, err := c.restores(ctx)
	if err != nil {
		return err
	}
	if err := sitebackup.CheckUnneeded(set.ID, maps.Values(restores)); err != nil {
		return err
	}
	defer c.summary.refresh(ctx)
	if err := c.removeSets(ctx, s, sets, []string{set.ID}, func(string) bool { return true }); err != nil {
		return err
	}
	if problems := s.syncCopies(ctx, false); len(problems) > 0 {
		return fmt.Errorf("set %s is deleted on only one host, and may return: %s", set.ID, problems[0])
	}
	return nil
}

// removeSets deletes the manifests with the given IDs, and then the data that none of the other sets needs.
func (c *coordinator) removeSets(ctx context.Context, s session, sets []sitebackup.SetInfo, ids []string, hasLeftovers func(string) bool) error {
	if err := c.confirm(ctx, s); err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.DeleteSet(ctx, id); err != nil {
			return fmt.Errorf("delete set %s: %w", id, err)
		}
		c.log.Info("backup set deleted", "id", id)
	}
	sets = slices.DeleteFunc(sets, func(set sitebackup.SetInfo) bool { return slices.Contains(ids, set.ID) })
	if i := slices.IndexFunc(sets, isUnreadable); i >= 0 {
		return fmt.Errorf("no space is freed while the manifest of set %s is unreadable: run `controld backup delete %[1]s`", sets[i].ID)
	}
	repositories, err := s.Repositories(ctx)
	if err != nil {
		return err
	}
	checks, err := s.Checks(ctx)
	if err != nil {
		return err
	}
	needed := snapshotsOf(sets)
	// Whole repositories go first, because pruning the others needs space.
	slices.SortStableFunc(repositories, func(a, b string) int { return len(needed[a]) - len(needed[b]) })
	var errs []error
	for _, name := range repositories {
		if err := c.confirm(ctx, s); err != nil {
			return err
		}
		if len(needed[name]) == 0 && name != newestSite(repositories) {
			errs = append(errs, s.DeleteRepository(ctx, name))
			continue
		}
		if checks[name].Damage != "" {
			continue
		}
		err := freeSpace(ctx, s, name, needed[name], hasLeftovers)
		if err = c.checkIfDamaged(ctx, s, name, err); err != nil {
			errs = append(errs, fmt.Errorf("free the space in repository %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// freeSpace deletes the snapshots of a repository that are not needed, and prunes it if that can free anything.
func freeSpace(ctx context.Context, s session, repository string, needed []string, hasLeftovers func(string) bool) error {
	deleted, err := deleteOtherSnapshots(ctx, s, repository, needed)
	if err != nil {
		return err
	}
	if !deleted && !hasLeftovers(repository) {
		return nil
	}
	return access.WithReserve(ctx, s.Store, func() error { return s.Restic(repository).Prune(ctx) })
}

// newestSite returns the site repository with the highest generation. It stays without sets, because it holds the recovery key.
func newestSite(repositories []string) (newest string) {
	for _, name := range repositories {
		if catalog.IsSite(name) && cmp.Or(len(name)-len(newest), cmp.Compare(name, newest)) > 0 {
			newest = name
		}
	}
	return newest
}

// deleteOtherSnapshots fails if a needed snapshot is missing, because pruning would then delete the data of a kept set.
func deleteOtherSnapshots(ctx context.Context, s session, repository string, needed []string) (deleted bool, err error) {
	snapshots, err := s.Snapshots(ctx, repository)
	if err != nil {
		return false, err
	}
	for _, id := range needed {
		if !slices.Contains(snapshots, id) {
			return false, fmt.Errorf("%w: snapshot %s is missing", restic.ErrDamaged, id)
		}
	}
	for _, id := range snapshots {
		if slices.Contains(needed, id) {
			continue
		}
		if err := s.DeleteSnapshot(ctx, repository, id); err != nil {
			return false, err
		}
		deleted = true
	}
	return deleted, nil
}
