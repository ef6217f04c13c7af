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

// migration is one attempt to move a volume.
type migration struct {
	Format int `json:"format"`
	// From is the volume's location before the attempt.
	From       Location `json:"from"`
	volume, id string
}

func (m migration) key() string { return migrationPrefix + m.volume + "/" + m.id }

func (m migration) run(ctx context.Context, s script, step string, args ...string) error {
	if _, err := s.run(ctx, step, append([]string{m.volume, path.Base(m.From.Path), m.id}, args...)...); err != nil {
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

// Migrate moves a volume's files to a new RADOS namespace. The caller must then call FinishMigrations, also after an error.
//
// It returns ErrInUse if the volume has an attachment or a capture, and fails if it gets one before the switch. It also fails
// if allowed does, which it calls before the copy and before the switch. That must verify that no peer runs Tripod 0.2.0,
// whose Grant aborts no migration.
func (f FileSystem) Migrate(ctx context.Context, volume string, allowed func(context.Context) error) error {
	if err := f.checkIdle(ctx, volume); err != nil {
		return err
	}
	if err := allowed(ctx); err != nil {
		return err
	}
	s, err := f.subvolume(ctx, volume)
	if err != nil {
		return err
	}
	if err := f.Client.checkRoom(ctx, s.Pool, s.UsedBytes); err != nil {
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
		if err := allowed(ctx); err != nil {
			return err
		}
		return f.switchToCopy(ctx, m, steps)
	})
}

// checkIdle returns ErrInUse unless no client can read or write a volume.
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
	captures, err := f.Client.CaptureRecords(ctx)
	if err != nil {
		return err
	}
	for _, capture := range captures {
		if capture.Volume == volume {
			return fmt.Errorf("%w by a backup", volumeError(volume, ErrInUse))
		}
	}
	if !hasRevoked {
		return nil
	}
	return f.Revoke(ctx, volume, func(a Attachment) bool { return attachments[a] }) // A revocation may have been interrupted.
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

func (f FileSystem) switchToCopy(ctx context.Context, m migration, steps script) error {
	if err := f.checkIdle(ctx, m.volume); err != nil {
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
	return m.run(ctx, steps, "switch")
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

// SettleMigrations aborts a volume's migrations, or completes the switch of one that has committed. Any peer may call it. After it,
// the volume stays where it is for as long as it has the attachments and captures that it had before.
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
	if err := f.SettleMigrations(ctx, volume); err != nil {
		return err
	}
	record, err := f.Client.VolumeRecord(ctx, volume)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	current := record.Location
	if current == nil {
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

// FinishMigrations settles a volume's migrations, updates its record, and removes the files that it no longer needs.
func (f FileSystem) FinishMigrations(ctx context.Context, volume string) error {
	if err := checkLocation(f.Name, volume); err != nil {
		return err
	}
	attempts, err := f.migrations(ctx, volume)
	if err != nil || len(attempts) == 0 {
		return err
	}
	if err := f.runOnEach(ctx, attempts, "settle"); err != nil {
		return err
	}
	// The volume may have been deleted after a rollback.
	if err := f.RecordLocation(ctx, volume); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, errSwitching) {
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
	at, err := f.Locate(ctx, volume)
	if err != nil {
		return err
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
