package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	claimSyncInterval = 30 * time.Second
	// destinationSyncInterval is how long an exchanged disk can go unnoticed.
	destinationSyncInterval = time.Hour
	// missingCopyInterval replaces it while a host with on-site backups does not answer.
	missingCopyInterval = 2 * time.Minute
	// lacksDataReason marks the record of a PVC that needs a restore from another set.
	lacksDataReason = "the PVC waits for a restore, because the restored set lacked its data"
)

// summary keeps the records in the store in line with the destination and the PVCs.
type summary struct {
	settings      settings
	runs          Runs
	source        source
	open          func(context.Context, sitebackup.Access) (session, error)
	log           *slog.Logger
	hasClaims     func() bool
	hasSecondHost func() (bool, error)
	// wantsOnSite says whether a site without a destination has volumes that it can back up. It is nil until that is known.
	wantsOnSite atomic.Pointer[bool]

	mu       sync.Mutex
	lastRead time.Time // It is zero while the destination must be read again.
	// hasMissingCopy is set while a host with on-site backups does not answer.
	hasMissingCopy bool
	// stopPeriodic cancels the current update of maintain.
	stopPeriodic atomic.Pointer[context.CancelFunc]
}

// maintain rebuilds the records at its start and after each change of the settings, and updates them until ctx ends.
func (m *summary) maintain(ctx context.Context) {
	defer m.wantsOnSite.Store(nil)
	for maxAge := time.Duration(0); ; {
		_, changed := m.settings()
		m.syncPeriodically(ctx, maxAge, changed)
		select {
		case <-ctx.Done():
			return
		case <-changed:
			maxAge = 0
		case <-time.After(claimSyncInterval):
			maxAge = destinationSyncInterval
		}
	}
}

// syncPeriodically gives up when the settings change, because it may be waiting for a destination that is gone.
func (m *summary) syncPeriodically(ctx context.Context, maxAge time.Duration, changed <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.stopPeriodic.Store(&cancel)
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	m.sync(ctx, maxAge)
}

// refresh is called when the destination has changed. It replaces a running update of maintain, which may be waiting on
// a connection from before a network outage. maintain retries after a failure.
func (m *summary) refresh(ctx context.Context) {
	if stop := m.stopPeriodic.Load(); stop != nil {
		(*stop)()
	}
	m.sync(ctx, 0)
}

func (m *summary) sync(ctx context.Context, maxAge time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error
	if m.hasMissingCopy {
		maxAge = min(maxAge, missingCopyInterval)
	}
	if time.Since(m.lastRead) >= maxAge {
		if err = m.readDestination(ctx); err == nil {
			m.lastRead = time.Now()
			return
		}
		m.lastRead = time.Time{}
	}
	storeErr := m.syncFromStore(ctx)
	if err := errors.Join(err, storeErr); err != nil { // A detached disk is normal between backups.
		m.log.Debug("cannot update the backup status; retrying", "error", err)
	}
}

func (m *summary) syncFromStore(ctx context.Context) error {
	stored, err := records.List[sitebackup.VolumeStatus](m.runs.Records, sitebackup.VolumesPrefix)
	if err != nil {
		return err
	}
	return m.writeVolumes(ctx, m.settings.destination(), stored)
}

func (m *summary) readDestination(ctx context.Context) error {
	s, err := m.open(ctx, sitebackup.ReadOnly)
	if errors.Is(err, sitebackup.ErrNoOnSiteBackups) {
		forget := func(state *sitebackup.State) {
			describeSets(state, nil)
			state.Copies = nil
		}
		return errors.Join(m.runs.updateAt(ctx, sitebackup.OnSite, forget), m.writeVolumes(ctx, sitebackup.OnSite, nil))
	}
	if err != nil {
		return err
	}
	isElsewhere, copies := func(string, string) bool { return true }, []sitebackup.CopyStatus(nil)
	if s.copies != nil {
		s.copies.Measure(ctx)
		isElsewhere, copies = s.copies.HasElsewhere, s.copies.Status()
	}
	m.hasMissingCopy = slices.ContainsFunc(copies, func(c sitebackup.CopyStatus) bool { return c.Error != "" })
	sets, err := s.Sets(ctx)
	if err != nil {
		return err
	}
	in, inventoryErr := m.source.inventory(ctx) // Without it, only the last copies of the volumes are misjudged until the retry.
	var keep map[string]int
	if s.copies == nil { // 0.2.0 leaves the on-site backups alone.
		keep = newPolicy(m.settings.current()).keepForRollback(sets, in.volumes())
	}
	return errors.Join(inventoryErr, m.writeVolumes(ctx, s.destination, volumeHistory(sets, isElsewhere)), m.runs.updateAt(ctx, s.destination, func(state *sitebackup.State) {
		describeSets(state, sets)
		state.RecoveryKeyOutdated, state.KeepForRollback = s.recoveryKeyOutdated, keep
		if s.copies != nil {
			state.Copies = copies
		}
	}))
}

func describeSets(state *sitebackup.State, sets []sitebackup.SetInfo) {
	state.LastGoodSet, state.LastGood, state.DamagedSets, state.InheritedSets = "", time.Time{}, nil, countInherited(sets)
	for _, set := range sets {
		if set.State == sitebackup.Complete && state.LastGoodSet == "" {
			state.LastGoodSet, state.LastGood = set.ID, set.Started
		}
		if set.State == sitebackup.Damaged {
			state.DamagedSets = append(state.DamagedSets, set.ID)
		}
	}
	// The time stays if retention has removed all sets that were verified.
	if i := slices.IndexFunc(sets, func(set sitebackup.SetInfo) bool { return !set.Verified.IsZero() }); i >= 0 {
		state.LastVerified = sets[i].Verified
	}
}

// volumeHistory returns the status of the volumes in the sets, by any unique key.
func volumeHistory(sets []sitebackup.SetInfo, isElsewhere func(set, node string) bool) map[string]sitebackup.VolumeStatus {
	history := map[string]sitebackup.VolumeStatus{}
	for _, set := range slices.Backward(sets) {
		for _, v := range set.Volumes {
			key := v.Key() + "/" + v.UID
			s := history[key]
			s.Claim, s.UID, s.Outcome, s.Reason, s.Method = v.Claim, v.UID, v.Outcome, v.Reason, v.Method
			if isGood(set, v) {
				s.LastGoodSet, s.LastGood = set.ID, set.Started
				if isElsewhere(set.ID, v.Node) {
					s.LastElsewhere = set.Started
				}
			}
			history[key] = s
		}
	}
	return history
}

func (m *summary) protectionAt(destination string) (protection, error) {
	state, _, err := m.runs.stateAt(destination)
	p := protection{now: time.Now().UTC(), interval: time.Duration(m.settings.current().BackupInterval), lastRun: state.Backup}
	if err != nil || destination != sitebackup.OnSite {
		return p, err
	}
	hasSecond, err := m.hasSecondHost()
	p.isAlone = !hasSecond
	return p, err
}

func boundSince(v *volume, stored sitebackup.VolumeStatus, now time.Time) time.Time {
	switch {
	case !v.needsCopy:
		return time.Time{}
	case stored.UID != v.UID || stored.BoundSince.IsZero() || stored.BoundSince.After(now):
		return now
	}
	return stored.BoundSince
}

// writeVolumes stores a record for each existing volume, from what is known about it, and deletes the other records.
func (m *summary) writeVolumes(ctx context.Context, destination string, known map[string]sitebackup.VolumeStatus) error {
	var in inventory
	if destination != sitebackup.OnSite || m.hasClaims() {
		var err error
		if in, err = m.source.inventory(ctx); err != nil {
			return err
		}
	}
	judge, err := m.protectionAt(destination)
	if err != nil {
		return err
	}
	volumes := in.volumes()
	m.wantsOnSite.Store(new(!judge.isAlone && slices.ContainsFunc(volumes, func(v *volume) bool { return v.needsCopy })))
	stored, err := records.List[sitebackup.VolumeStatus](m.runs.Records, sitebackup.VolumesPrefix)
	if err != nil {
		return err
	}
	history := map[[2]string]sitebackup.VolumeStatus{}
	lastGoodByName := map[string]sitebackup.VolumeStatus{}
	for _, s := range known {
		s = s.At(destination)
		history[[2]string{s.Key(), s.UID}] = s
		if newest := lastGoodByName[s.Key()]; newest.LastGoodSet == "" || s.LastGood.After(newest.LastGood) {
			lastGoodByName[s.Key()] = s
		}
	}
	changes := map[string]any{}
	for key := range stored {
		changes[key] = nil
	}
	for _, v := range volumes {
		s := history[[2]string{v.Key(), v.UID}]
		s.Claim, s.UID, s.Describes = v.Claim, v.UID, destination
		// Opting out ends the warning without another backup, and opting in brings the metric back.
		if v.Outcome == sitebackup.Excluded {
			s.Outcome, s.Reason = v.Outcome, v.Reason
		} else if s.Outcome == sitebackup.Excluded {
			s.Outcome, s.Reason = "", ""
		}
		if v.lacksData {
			s.Outcome, s.Reason = sitebackup.Failed, lacksDataReason
			if s.LastGoodSet == "" { // The restore of a namespace gives the PVC a new UID.
				s.LastGoodSet, s.LastGood = lastGoodByName[v.Key()].LastGoodSet, lastGoodByName[v.Key()].LastGood
			}
			if previous := stored[v.Key()]; previous.UID != v.UID && s.LastGoodSet == "" {
				m.lastRead = time.Time{} // Only the destination knows the sets of a deleted PVC.
			}
		} else if s.Reason == lacksDataReason {
			s.Reason = "the PVC was restored after that backup: run `controld backup create`"
		}
		s.BoundSince = boundSince(v, stored[v.Key()].At(destination), judge.now)
		s.Unprotected = judge.problemOf(s)
		if changes[v.Key()] = s; s == stored[v.Key()] {
			delete(changes, v.Key())
		}
	}
	return writeInBatches(ctx, m.runs.Records, sitebackup.VolumesPrefix, changes)
}
