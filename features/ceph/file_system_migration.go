package ceph

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

//go:embed file_system_migration.py
var migrationScript string

const (
	// migrationPrefix has a record VOLUME/ID of each attempt until its directories are removed.
	migrationPrefix = "tripod/migrations/"
	// namespacePrefix begins the RADOS namespaces that the manager gives to subvolumes.
	namespacePrefix = "fsvolumens_"
	// migrationCheckInterval is how soon a copy stops when it has become useless, or Ceph is filling up.
	migrationCheckInterval = 10 * time.Second
	switchTimeout          = time.Minute
)

// errSwitching means that a volume has no directory, because a migration was interrupted between its two renames.
var errSwitching = errors.New("is being moved to another RADOS namespace")

// errPostponed means that a switch has changed nothing, and can be repeated with the same copy.
var errPostponed = errors.New("the switch was postponed")

// migration is one attempt to move a volume.
type migration struct {
	Format int `json:"format"`
	// From is the volume's location before the attempt.
	From       Location `json:"from"`
	volume, id string
}

func (m migration) key() string { return migrationPrefix + m.volume + "/" + m.id }

func (m migration) arguments() []string { return []string{m.volume, path.Base(m.From.Path), m.id} }

func (m migration) run(ctx context.Context, s script, step string, args ...string) error {
	if _, err := s.run(ctx, step, append(m.arguments(), args...)...); err != nil {
		return fmt.Errorf("migrate the volume %s, step %s: %w", m.volume, step, err)
	}
	return nil
}

// migrations returns the attempts of a volume, or those of all volumes for "".
func (f FileSystem) migrations(ctx context.Context, volume string) (all []migration, _ error) {
	if volume != "" {
		volume += "/"
	}
	records, _, err := readRecords[migration](ctx, f.Client, migrationPrefix, volume)
	if err != nil {
		return nil, err
	}
	for name, m := range records {
		m.volume, m.id, _ = strings.Cut(name, "/")
		all = append(all, m)
	}
	return all, nil
}

// MigratingVolumes returns the volumes that need FinishMigrations.
func (f FileSystem) MigratingVolumes(ctx context.Context) (volumes []string, _ error) {
	all, err := f.migrations(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		volumes = append(volumes, m.volume)
	}
	return volumes, nil
}

// MigrationHooks can each end a migration with an error. Both must verify that no peer runs Tripod 0.2.0, whose Grant aborts no
// migration.
type MigrationHooks struct {
	BeforeCopy func(context.Context) error
	// BeforeSwitch must also keep the peers from returning to 0.2.0 until SettleMigrations has succeeded, because that release
	// cannot complete an interrupted switch. It can be called several times.
	BeforeSwitch func(context.Context) error
}

// Migrate moves a volume's files to a new RADOS namespace. The caller must then call FinishMigrations, also after an error.
//
// It returns ErrInUse if the volume has an attachment, and fails if it gets one before the switch. A capture only delays the switch.
func (f FileSystem) Migrate(ctx context.Context, volume string, hooks MigrationHooks) error {
	s, err := f.subvolume(ctx, volume)
	if err != nil {
		return err
	}
	// This comes first, so that nobody stops the volume's pods in vain.
	if err := f.Client.checkRoom(ctx, s.Pool, s.UsedBytes); err != nil {
		return err
	}
	if err := f.checkIdle(ctx, volume); err != nil {
		return err
	}
	if err := hooks.BeforeCopy(ctx); err != nil {
		return err
	}
	return f.withSession(ctx, volume, func(session string) error {
		steps, err := f.newScript(ctx, migrationScript, session, s.group())
		if err != nil {
			return err
		}
		m := migration{Format: recordFormat, From: s.Location, volume: volume, id: strings.TrimPrefix(session, partialSubvolumePrefix(volume))}
		if err := m.run(ctx, steps, "begin", namespacePrefix+session); err != nil {
			return err
		}
		// The record follows the directory, so that whoever finds the record can abort the attempt.
		if err := writeRecord(ctx, f.Client, m.key(), m); err != nil {
			return err
		}
		if err := f.checkIdle(ctx, volume); err != nil {
			return err
		}
		if err := f.fillAndVerify(ctx, m, steps); err != nil {
			if inUse := f.checkIdle(ctx, volume); errors.Is(inUse, ErrInUse) { // Its new user has changed the files.
				return inUse
			}
			return err
		}
		for {
			if err := f.awaitCaptures(ctx, volume); err != nil {
				return err
			}
			if err := f.switchToCopy(ctx, m, steps, hooks); !errors.Is(err, errPostponed) {
				return err
			}
		}
	})
}

// checkIdle returns ErrInUse unless no client can write to a volume.
func (f FileSystem) checkIdle(ctx context.Context, volume string) error {
	attachments, err := f.Client.Attachments(ctx)
	if err != nil {
		return err
	}
	hasRevoked := false
	for a, revoked := range attachments {
		if a.Volume != volume {
			continue
		}
		if !revoked {
			return fmt.Errorf("%w by the node %s", volumeError(volume, ErrInUse), a.Node)
		}
		hasRevoked = true
	}
	if !hasRevoked {
		return nil
	}
	return f.Revoke(ctx, volume, func(a Attachment) bool { return attachments[a] }) // A revocation may have been interrupted.
}

func (f FileSystem) hasCapture(ctx context.Context, volume string) (bool, error) {
	captures, err := f.Client.CaptureRecords(ctx)
	if err != nil {
		return false, err
	}
	for _, capture := range captures {
		if capture.Volume == volume {
			return true, nil
		}
	}
	return false, nil
}

// awaitCaptures returns when a volume has no capture, or with ErrInUse when it gets an attachment.
func (f FileSystem) awaitCaptures(ctx context.Context, volume string) error {
	for {
		if err := f.checkIdle(ctx, volume); err != nil {
			return err
		}
		if captured, err := f.hasCapture(ctx, volume); err != nil || !captured {
			return err
		}
		if !delay.Sleep(ctx, migrationCheckInterval) {
			return ctx.Err()
		}
	}
}

func (f FileSystem) fillAndVerify(ctx context.Context, m migration, steps script) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		for delay.Sleep(ctx, migrationCheckInterval) {
			// Other errors, as during the failover of a monitor, need not cost the whole copy.
			err := errors.Join(f.checkIdle(ctx, m.volume), f.Client.checkRoom(ctx, m.From.Pool, 0))
			if errors.Is(err, ErrInUse) || errors.Is(err, errNoRoom) {
				stop(err)
			}
		}
	}()
	for _, step := range []string{"fill", "verify"} {
		err := m.run(ctx, steps, step)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f FileSystem) switchToCopy(ctx context.Context, m migration, steps script, hooks MigrationHooks) error {
	if err := m.run(ctx, steps, "prepare"); err != nil {
		return err
	}
	// A later capture undoes that step.
	captured, err := f.hasCapture(ctx, m.volume)
	if err != nil {
		return err
	}
	if captured {
		return errPostponed
	}
	if err := hooks.BeforeSwitch(ctx); err != nil {
		return err
	}
	record, err := f.Client.VolumeRecord(ctx, m.volume)
	if err != nil {
		return err
	}
	record.Location = nil
	if err := f.Client.WriteVolumeRecord(ctx, m.volume, record); err != nil {
		return err
	}
	// A leader that stops, as for a rollback, must not leave the volume without its directory.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), switchTimeout)
	defer cancel()
	out, err := steps.run(ctx, "switch", m.arguments()...)
	if err != nil {
		return fmt.Errorf("migrate the volume %s, step switch: %w", m.volume, err)
	}
	if strings.TrimSpace(out) == "postponed" {
		return errPostponed
	}
	return nil
}

// runOnEach runs a step for each of some attempts.
func (f FileSystem) runOnEach(ctx context.Context, attempts []migration, step string) error {
	for _, m := range attempts {
		err := f.withSession(ctx, m.volume, func(session string) error {
			steps, err := f.newScript(ctx, migrationScript, session, m.From.group())
			if err != nil {
				return err
			}
			return m.run(ctx, steps, step)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// SettleMigrations postpones the switch of a volume's migrations, or completes one that has committed. Any peer may call it. After
// it, the volume stays where it is for as long as it has the captures that it had before.
func (f FileSystem) SettleMigrations(ctx context.Context, volume string) error {
	if err := checkLocation(f.Name, volume); err != nil {
		return err
	}
	attempts, err := f.migrations(ctx, volume)
	if err != nil {
		return err
	}
	return f.runOnEach(ctx, attempts, "settle")
}

// keepAt returns an error unless a volume with a new attachment stays at the location to which that has access.
func (f FileSystem) keepAt(ctx context.Context, volume string, granted Location) error {
	attempts, err := f.migrations(ctx, volume)
	if err != nil {
		return err
	}
	if err := f.runOnEach(ctx, attempts, "abort"); err != nil {
		return err
	}
	record, err := f.Client.VolumeRecord(ctx, volume)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	current := record.Location
	if current == nil || len(attempts) > 0 { // Only a finished migration makes the record's old location invalid.
		at, err := f.Locate(ctx, volume)
		if err != nil {
			return err
		}
		current = &at
	}
	if *current != granted {
		return fmt.Errorf("the volume %s has just been moved to another RADOS namespace: try again", volume)
	}
	return nil
}

// FinishMigrations aborts or completes a volume's migrations, updates its record, and removes the files that it no longer needs.
func (f FileSystem) FinishMigrations(ctx context.Context, volume string) error {
	if err := checkLocation(f.Name, volume); err != nil {
		return err
	}
	attempts, err := f.migrations(ctx, volume)
	if err != nil || len(attempts) == 0 {
		return err
	}
	if err := f.runOnEach(ctx, attempts, "abort"); err != nil {
		return err
	}
	// The volume may have been deleted after a rollback.
	if err := f.recordLocation(ctx, volume, attempts); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, errSwitching) {
		return err
	}
	if err := f.runOnEach(ctx, attempts, "clean"); err != nil {
		return err
	}
	for _, m := range attempts {
		if err := f.Client.ceph(ctx, "config-key", "rm", m.key()); err != nil {
			return fmt.Errorf("remove the record of a migration of the volume %s: %w", volume, err)
		}
	}
	return nil
}

// RecordLocation writes a volume's current location to its record. It also repeats an expansion that has missed the copy.
func (f FileSystem) RecordLocation(ctx context.Context, volume string) error {
	return f.recordLocation(ctx, volume, nil)
}

// recordLocation first records the namespaces that the volume has left in some attempts. A deposed leader's write of the old
// location is then either overwritten here, or finds that record.
func (f FileSystem) recordLocation(ctx context.Context, volume string, attempts []migration) error {
	at, err := f.Locate(ctx, volume)
	if err != nil {
		return err
	}
	for _, m := range attempts {
		if m.From.Namespace == at.Namespace {
			continue
		}
		if err := writeRecord(ctx, f.Client, formerNamespaceKey(volume, m.From.Namespace), true); err != nil {
			return err
		}
	}
	record, err := f.Client.VolumeRecord(ctx, volume)
	if err != nil {
		return err
	}
	record.Location = &at
	if err := f.Client.WriteVolumeRecord(ctx, volume, record); err != nil {
		return err
	}
	return f.Expand(ctx, volume, record.Size)
}
