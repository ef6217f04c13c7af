package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// backupRun writes one set.
type backupRun struct {
	*coordinator
	session  session
	progress *progress
	set      sitebackup.Set
	// previous has the newest snapshot of each PVC by its UID, and that of the site under catalog.Site.
	previous map[string]sitebackup.Data
	// lastSet is the newest set before this one.
	lastSet sitebackup.Set
	isRetry bool
	// hasInherited is set if the destination has sets that neither retention nor a deletion can remove.
	hasInherited bool
	// atStart has the volumes from before the run began.
	atStart []*volume
	// cephFailure is the error of a job that could not reach Ceph.
	cephFailure atomic.Pointer[error]
}

// stagingDir holds the contents of the site repository during a backup.
func stagingDir(stateDir string) string { return filepath.Join(stateDir, "tmp", "backup-site") }

func (c *coordinator) create(ctx context.Context, scheduled bool) (sitebackup.Run, error) {
	run, err := c.start(ctx, operation.Backup, scheduled, func(ctx context.Context, s session) (string, work, error) {
		sets, err := s.Sets(ctx)
		if err != nil {
			return "", nil, err
		}
		b := &backupRun{coordinator: c, session: s, previous: map[string]sitebackup.Data{}, set: sitebackup.Set{Format: sitebackup.Format, Sequence: 1, Version: c.version, Volumes: []sitebackup.Volume{}}}
		b.set.WithoutSupply = s.copies != nil
		for _, set := range slices.Backward(sets) {
			b.lastSet, b.set.Sequence = set.Set, max(b.set.Sequence, set.Sequence+1)
			b.previous[catalog.Site] = cmp.Or(set.Site, b.previous[catalog.Site])
			for _, v := range set.Volumes {
				b.previous[v.UID] = cmp.Or(v.Data, b.previous[v.UID])
			}
		}
		state, _, err := c.runs.state()
		if err != nil {
			return "", nil, err
		}
		b.isRetry, b.hasInherited = !state.BackupRetry.IsZero(), countInherited(sets) > 0
		b.atStart, err = c.holds.holdVolumes(ctx, c.source)
		return newSetID(time.Now(), sets, state.Backup), b.run, err
	})
	if err != nil {
		c.sweepHolds(ctx)
	}
	return run, err
}

// newSetID skips the IDs that are taken, because a clock can go back and two runs can start within a second.
func newSetID(now time.Time, sets []sitebackup.SetInfo, last *sitebackup.Run) string {
	for ; ; now = now.Add(time.Second) {
		id := now.UTC().Format(sitebackup.SetIDLayout)
		if (last == nil || last.ID != id) && !slices.ContainsFunc(sets, func(s sitebackup.SetInfo) bool { return s.ID == id }) {
			return id
		}
	}
}

// These prefixes mark the problems of a run that no volume's warning reports.
const (
	retentionProblem = "old sets were not removed: "
	supplyProblem    = "the backup lacks these items of the supply: "
	hostsProblem     = "the backup lacks configuration files of these hosts: "
)

var runProblemPrefixes = []string{retentionProblem, supplyProblem, hostsProblem, copyProblem}

func (b *backupRun) run(ctx context.Context, run sitebackup.Run, p *progress) (problems []string, err error) {
	b.progress = p
	b.set.ID, b.set.Cluster, b.set.Scheduled, b.set.Started = run.ID, run.Cluster, run.Scheduled, run.Started
	defer b.summary.refresh(ctx)
	err = b.writeSet(ctx)
	b.settleHolds(ctx, err == nil)
	if err != nil && !errors.Is(err, sitebackup.ErrFull) {
		return nil, err
	}
	full := err != nil
	if !full {
		b.scheduleRetry(ctx)
	}
	if missing := b.set.MissingSupply; len(missing) > 0 {
		problems = append(problems, supplyProblem+strings.Join(missing, ", ")+": add them again with `controld supply add`, or remove them with `controld supply remove`")
	}
	if len(b.set.MissingHosts) > 0 {
		hosts := strings.Join(slices.Sorted(maps.Keys(b.set.MissingHosts)), ", ")
		problems = append(problems, fmt.Sprintf("%s%s: `controld backup list %s` gives the reasons", hostsProblem, hosts, b.set.ID))
	}
	var failedBases []string
	for _, v := range b.set.Volumes {
		if v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported {
			problems = append(problems, fmt.Sprintf("volume %s was not backed up: %s", v.Key(), v.Reason))
		}
		if v.Outcome == sitebackup.Failed {
			failedBases = append(failedBases, catalog.VolumeBase(v.UID))
		}
	}
	p.setStep("removing old data")
	hasLeftovers := func(repository string) bool {
		return full || slices.ContainsFunc(failedBases, func(base string) bool { return hasBase(repository, base) })
	}
	retentionErr := b.applyRetention(ctx, b.session, hasLeftovers)
	if retentionErr == nil && !full {
		retentionErr = b.makeRoom(ctx)
	}
	if retentionErr != nil {
		problems = slices.Insert(problems, 0, retentionProblem+retentionErr.Error())
	}
	if b.session.copies != nil {
		p.setStep("copying the backups to a second host")
		copyProblems := b.session.syncCopies(ctx, false)
		if len(copyProblems) > 0 && ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if problems = append(copyProblems, problems...); len(copyProblems) > 0 && !full {
			b.repeatOnce(ctx)
		}
	} else if !full && len(problems) == 0 && b.set.Scheduled {
		if err := b.eraseReplacedCopies(ctx); err != nil {
			b.log.Warn("cannot erase the on-site backups that the destination has replaced", "error", err)
		}
	}
	if full && b.session.copies != nil {
		err = fmt.Errorf("%w: %s", err, roomAdvice)
	} else if full {
		err = fmt.Errorf("%w: add space, or remove sets with `controld backup delete` and lower backupKeep, backupKeepDaily, backupKeepWeekly or backupKeepMonthly", err)
		if b.hasInherited {
			err = fmt.Errorf("%w; inherited sets cannot be removed: %s", err, sitebackup.TakeOverAdvice)
		}
	}
	return problems, err
}

// settleHolds leaves the holds of a stopped run to its repetition or cancellation.
func (b *backupRun) settleHolds(ctx context.Context, setWritten bool) {
	if ctx.Err() != nil {
		return
	}
	var written []sitebackup.Volume
	if setWritten {
		written = b.set.Volumes
	}
	if err := b.holds.settle(ctx, b.source, written); err != nil {
		b.log.Warn("cannot release the volumes that the backup held; retrying", "error", err)
	}
}

// scheduleRetry has a scheduled backup repeated once after a new failure. Each attempt pauses all volumes and displaces
// an older partial set, so a lasting failure is not retried.
func (b *backupRun) scheduleRetry(ctx context.Context) {
	known := failuresOf(b.lastSet)
	isNew := func(name string) bool { return !slices.Contains(known, name) }
	if slices.ContainsFunc(failuresOf(b.set), isNew) {
		b.repeatOnce(ctx)
	}
}

func (b *backupRun) repeatOnce(ctx context.Context) {
	if !b.set.Scheduled || b.isRetry {
		return
	}
	if err := b.runs.updateAt(ctx, b.session.destination, func(s *sitebackup.State) { s.BackupRetry = b.set.Finished.Add(partialRetryDelay) }); err != nil {
		b.log.Warn("cannot schedule the retry of a partial backup", "error", err)
	}
}

// failuresOf returns the items of the supply, the hosts and the volumes that a set lacks, and that another attempt may save.
func failuresOf(set sitebackup.Set) []string {
	names := slices.Clone(set.MissingSupply)
	for host := range set.MissingHosts {
		names = append(names, "host "+host)
	}
	for _, v := range set.Volumes {
		if v.Outcome == sitebackup.Failed {
			names = append(names, cmp.Or(v.UID, v.Key()))
		}
	}
	return names
}

func (b *backupRun) writeSet(ctx context.Context) error {
	if err := b.removePartial(ctx, b.session); err != nil {
		return fmt.Errorf("remove interrupted uploads: %w", err)
	}
	if err := access.EnsureReserve(ctx, b.session.Store); err != nil {
		return err
	}
	if err := catalog.CopyMarker(ctx, b.session.Store); err != nil {
		return err
	}
	dir := stagingDir(b.stateDir)
	defer os.RemoveAll(dir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, sitebackup.SitePasswordsPath), 0o700)); err != nil {
		return err
	}
	// No volume is paused for a set that cannot be completed.
	site, needsInit, err := b.session.Writable(ctx, catalog.Site)
	if err != nil {
		return err
	}
	if needsInit { // The keys were damaged. A warning asks the operator to add the recovery key again.
		if err := b.session.Restic(site).Init(ctx); err != nil {
			return fmt.Errorf("create repository %s: %w", site, err)
		}
	}
	b.progress.setStep("taking the cluster snapshot")
	if b.set.MissingSupply, err = b.source.stageState(ctx, dir, !b.set.WithoutSupply); err != nil {
		return err
	}
	volumes, err := b.listVolumes(ctx)
	if err != nil {
		return err
	}
	report := b.progress.addPart(b.previous[catalog.Site].Bytes)
	b.progress.setStep("backing up the volumes")
	if err := b.saveVolumesThatFit(ctx, volumes); err != nil {
		return err
	}
	for _, v := range volumes {
		b.set.Volumes = append(b.set.Volumes, v.Volume)
	}
	b.progress.setStep("backing up the cluster snapshot and the other files of the site")
	if err := b.saveSite(ctx, site, dir, report); err != nil {
		return fmt.Errorf("back up the cluster's state: %w", err)
	}
	if err := b.confirm(ctx, b.session); err != nil {
		return err
	}
	b.set.Finished = time.Now().UTC()
	if err := b.session.WriteSet(ctx, b.set); err != nil {
		return err
	}
	if err := access.EnsureReserve(ctx, b.session.Store); err != nil { // The indexes have grown. The next backup fails if this does.
		b.log.Warn("cannot enlarge the reserve at the destination", "error", err)
	}
	return nil
}

// listVolumes returns the volumes of the set: those from the start of the run, and those that the snapshot may have gained since.
func (b *backupRun) listVolumes(ctx context.Context) ([]*volume, error) {
	volumes, err := b.holds.holdVolumes(ctx, b.source)
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for _, v := range volumes {
		listed[v.UID] = true
	}
	for _, v := range b.atStart {
		if v.UID == "" || listed[v.UID] {
			continue
		}
		if v.Outcome == "" {
			v.leaveOut(sitebackup.Failed, "the PVC and its PV were removed during the backup")
		}
		volumes = appendDeleted(volumes, v)
	}
	return volumes, nil
}

// reuseHostFiles takes the files of the hosts that are switched off on purpose from the previous set. They cannot have changed.
func (b *backupRun) reuseHostFiles(ctx context.Context, dir string) error {
	now, err := b.source.nodesAndPods()
	if err != nil {
		return err
	}
	previous := b.lastSet.Site
	for host := range b.set.MissingHosts {
		node := now.nodes[host]
		if node == nil || !isDown(node) || !machine.OffOnPurpose(node) || previous.Snapshot == "" || b.lastSet.MissingHosts[host] != "" {
			continue
		}
		files := path.Join(sitebackup.SiteHostsPath, host)
		if err := b.session.Restic(previous.Repository).RestoreDir(ctx, previous.Snapshot, files, filepath.Join(dir, files)); err != nil {
			b.log.Warn("cannot take the configuration of a switched-off host from the previous set", "host", host, "error", err)
			continue
		}
		delete(b.set.MissingHosts, host)
	}
	return nil
}

func (b *backupRun) saveSite(ctx context.Context, name, dir string, report func(sitebackup.Progress)) (err error) {
	if b.set.MissingHosts, err = b.source.stageHosts(ctx, dir); err != nil {
		return err
	}
	if err := b.reuseHostFiles(ctx, dir); err != nil {
		return err
	}
	for _, v := range b.set.Volumes {
		if v.Outcome != sitebackup.Saved {
			continue
		}
		password := []byte(b.session.PasswordOf(v.Data.Repository))
		if err := os.WriteFile(filepath.Join(dir, sitebackup.SitePasswordsPath, v.Data.Repository), password, 0o600); err != nil {
			return err
		}
	}
	parent, err := b.parent(ctx, catalog.Site, name)
	if err != nil {
		return err
	}
	repository := b.session.Restic(name)
	repository.Progress = report
	// Each new hard link changes the ctime of a blob.
	if b.set.Site, err = repository.BackupDir(ctx, dir, restic.BackupOptions{Tag: b.set.ID, Parent: parent, IgnoreCtime: true}); err != nil {
		return b.checkIfDamaged(ctx, b.session, name, err)
	}
	b.set.Site.Repository = name
	report(sitebackup.Progress{Bytes: b.set.Site.Bytes, TotalBytes: b.set.Site.Bytes})
	return nil
}

// parent returns the previous snapshot for a key of b.previous, if the repository has it.
func (b *backupRun) parent(ctx context.Context, key, repository string) (string, error) {
	snapshots, err := b.session.Snapshots(ctx, repository)
	if id := b.previous[key].Snapshot; slices.Contains(snapshots, id) {
		return id, err
	}
	return "", err
}
