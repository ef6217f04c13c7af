package coordinator

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// verify starts to read back one set, or all sets if id is empty, and to restore a sample of their volumes.
func (c *coordinator) verify(ctx context.Context, id string, scheduled bool) (sitebackup.Run, error) {
	return c.start(ctx, operation.BackupVerify, scheduled, func(ctx context.Context, s session) (string, work, error) {
		all, err := s.Sets(ctx)
		selected := all
		switch {
		case err != nil:
		case id != "":
			selected = make([]sitebackup.SetInfo, 1)
			selected[0], err = catalog.Select(all, id)
			id = selected[0].ID
		case len(all) == 0 && !scheduled:
			err = errors.New("the destination has no sets: run `controld backup create`")
		}
		return strings.ToLower(rand.Text()[:10]), func(ctx context.Context, run sitebackup.Run, p *progress) ([]string, error) {
			defer c.summary.refresh(ctx)
			problems, err := c.checkSets(ctx, s, selected, snapshotsOf(all), p)
			if err == nil && len(problems) > 0 && c.repairPrimaryCopy(ctx, s) {
				problems, err = c.checkSets(ctx, s, selected, snapshotsOf(all), p)
			}
			if err != nil {
				return problems, err
			}
			problems = append(problems, s.syncCopies(ctx, true)...)
			failedTests, err := c.restoreSamples(ctx, s, id, run, p)
			problems = append(problems, failedTests...)
			if err != nil || len(selected) != len(all) {
				return problems, err
			}
			return problems, c.runs.updateAt(ctx, s.destination, func(s *sitebackup.State) { s.VerifyScheduleFrom = time.Now().UTC() })
		}, err
	})
}

// checkSets checks each repository of the sets. needed covers all sets, because a repository's result applies to them all.
func (c *coordinator) checkSets(ctx context.Context, s session, sets []sitebackup.SetInfo, needed map[string][]string, p *progress) (problems []string, err error) {
	p.setStep("reading the data back")
	for _, set := range sets {
		if isUnreadable(set) {
			problems = append(problems, "the manifest of set "+set.ID+" is damaged")
		}
	}
	names := slices.Sorted(maps.Keys(snapshotsOf(sets)))
	reports := make([]func(sitebackup.Progress), len(names))
	for i, name := range names {
		var size int64
		err := s.Store.List(ctx, path.Join(sitebackup.RepositoriesDir, name), func(o sitebackup.Object) error {
			size += o.Bytes
			return nil
		})
		if err != nil {
			return problems, err
		}
		reports[i] = p.addPart(size)
	}
	var failure error
	for i, name := range names {
		damage, err := c.checkRepository(ctx, s, name, needed[name], reports[i])
		if damage != "" {
			problems = append(problems, fmt.Sprintf("repository %s is damaged; it holds %s (run `controld backup create`, and then delete the sets that `controld backup list` shows as damaged): %s", name, describeContents(sets, name), damage))
		}
		if err != nil {
			if failure == nil {
				failure = fmt.Errorf("check repository %s: %w", name, err)
			}
			if ctx.Err() != nil || c.confirm(ctx, s) != nil {
				break
			} // Otherwise the remaining repositories may be readable.
		}
	}
	return problems, failure
}

func describeContents(sets []sitebackup.SetInfo, repository string) string {
	for _, set := range sets {
		for _, v := range set.Volumes {
			if v.Data.Repository == repository {
				return "PVC " + v.Key()
			}
		}
	}
	return "the cluster snapshots and the supply"
}

// checkRepository reads a repository back, and stores the result at the destination.
func (c *coordinator) checkRepository(ctx context.Context, s session, name string, needed []string, report func(sitebackup.Progress)) (damage string, err error) {
	snapshots, err := s.Snapshots(ctx, name)
	if err != nil {
		return "", err
	}
	repository := s.Restic(name)
	repository.Progress = report
	if i := slices.IndexFunc(needed, func(id string) bool { return !slices.Contains(snapshots, id) }); i >= 0 {
		damage = "snapshot " + needed[i] + " is missing"
	} else if err := repository.Check(ctx); errors.Is(err, restic.ErrDamaged) {
		damage = shorten(err.Error())
	} else if err != nil {
		return "", err
	}
	if err := c.confirm(ctx, s); err != nil { // A disk that was removed is not damaged.
		return "", err
	}
	check := sitebackup.Check{Time: time.Now().UTC(), Damage: damage, Snapshots: append([]string{}, snapshots...)}
	return damage, access.WithReserve(ctx, s.Store, func() error { return s.WriteCheck(ctx, name, check) })
}

// checkIfDamaged returns restic's error. If that reports damage, it first checks the repository, so that the next backup
// starts a new one.
func (c *coordinator) checkIfDamaged(ctx context.Context, s session, name string, failure error) error {
	if !errors.Is(failure, restic.ErrDamaged) {
		return failure
	}
	failure = fmt.Errorf("%w: run `controld backup create` again", failure)
	sets, err := s.Sets(ctx)
	if err != nil {
		return errors.Join(failure, err)
	}
	_, err = c.checkRepository(ctx, s, name, snapshotsOf(sets)[name], func(sitebackup.Progress) {})
	return errors.Join(failure, err)
}
