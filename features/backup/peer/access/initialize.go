package access

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// initialize serves `controld backup init`. It can be repeated after an interruption at any step.
func (m *Manager) initialize(ctx context.Context, request sitebackup.InitRequest) error {
	c, err := m.resolve(ctx, true)
	if err != nil {
		return err
	}
	return WithReserve(ctx, c.store, func() error { return m.tryInitialize(ctx, c, request) })
}

func (m *Manager) tryInitialize(ctx context.Context, c *connection, request sitebackup.InitRequest) error {
	m.markerMu.Lock()
	defer m.markerMu.Unlock()
	if err := confirmLeader(ctx, m.cluster); err != nil {
		return err
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return err
	}
	current, err := keys.document.FindRecoveryKey(string(request.RecoveryKey))
	if err != nil {
		return err
	}
	marker, password, err := m.findMarker(ctx, c, keys, request)
	if err != nil {
		return err
	}
	if marker.SealedPassword, err = keys.save(ctx, marker.ID, password); err != nil {
		return err
	}
	own := lineageOf(m.cluster)
	if request.TakeOver {
		marker = own.takeOver(marker)
	} else {
		marker = own.claim(marker)
	}
	if err := checkOwner(marker, m.cluster); err != nil {
		return fmt.Errorf("%w; until then, this cluster can only list and restore the sets", err)
	}
	marker.Peers = own.peers
	if err := catalog.WriteMarker(ctx, c.store, marker); err != nil {
		return err
	}
	s := m.newSession(c, password, sitebackup.ReadWrite)
	hasKey, err := s.HasRecoveryKey(ctx)
	if err != nil {
		return err
	}
	if public := current.Recipient().String(); !hasKey || marker.RecoveryKey != public {
		if err := s.installRecoveryKey(ctx, sitebackup.Secret(current.String())); err != nil {
			return err
		}
		marker.RecoveryKey = public
		if err := catalog.WriteMarker(ctx, c.store, marker); err != nil {
			return err
		}
	}
	return errors.Join(m.setOwner(ctx, c.name, marker.Cluster), m.setKeyOutdated(ctx, c.name, false))
}

// findMarker returns the destination's marker and password. It creates them if the destination is empty.
func (m *Manager) findMarker(ctx context.Context, c *connection, keys keyring, request sitebackup.InitRequest) (sitebackup.Marker, sitebackup.Secret, error) {
	marker, err := catalog.ReadMarker(ctx, c.store)
	if err == nil {
		password, err := keys.adoptPassword(marker, request)
		return marker, password, err
	}
	if !errors.Is(err, catalog.ErrNotInitialized) && !errors.Is(err, catalog.ErrCorrupt) {
		return marker, "", err
	}
	repositories, err := catalog.Catalog{Store: c.store}.Repositories(ctx)
	if err != nil && !destination.IsMissingRoot(err) {
		return marker, "", err
	}
	if len(repositories) > 0 {
		return rebuildMarker(ctx, c, keys)
	}
	marker, password := sitebackup.Marker{ID: rand.Text(), Cluster: clusterID(m.cluster)}, catalog.NewPassword()
	if marker.SealedPassword, err = keys.seal(password); err != nil {
		return marker, "", err
	}
	// The marker is written before the record, so that attempts on an unwritable destination store nothing.
	return marker, password, catalog.WriteMarker(ctx, c.store, marker)
}

// rebuildMarker finds the stored password that authenticates a manifest. The cluster of the newest set is the owner.
func rebuildMarker(ctx context.Context, c *connection, keys keyring) (sitebackup.Marker, sitebackup.Secret, error) {
	for id := range keys.stored {
		password, err := keys.password(sitebackup.Marker{ID: id})
		if err != nil {
			continue
		}
		sets, err := catalog.Catalog{Store: c.store, Password: password}.Sets(ctx)
		if err != nil {
			return sitebackup.Marker{}, "", err
		}
		for _, set := range sets {
			if set.Format != 0 {
				return sitebackup.Marker{ID: id, Cluster: set.Cluster}, password, nil
			}
		}
	}
	return sitebackup.Marker{}, "", fmt.Errorf("%s has repositories, but no valid %s and no set of this cluster: move its %s directory away, or configure another destination",
		c.name, sitebackup.MarkerObject, sitebackup.RootDir)
}

// installRecoveryKey makes key the second password of every site repository, and creates the newest one if necessary.
func (s *Session) installRecoveryKey(ctx context.Context, key sitebackup.Secret) error {
	newest, needsInit, err := s.Writable(ctx, catalog.Site)
	if err != nil {
		return fmt.Errorf("create the site repository: %w", err)
	}
	if needsInit {
		if err := s.Restic(newest).Init(ctx); err != nil {
			return fmt.Errorf("create the site repository: %w", err)
		}
	}
	repositories, err := s.Repositories(ctx)
	if err != nil {
		return err
	}
	for _, repository := range repositories {
		if !catalog.IsSite(repository) {
			continue
		}
		if err := s.Restic(repository).SetSecondPassword(ctx, key); err != nil && repository == newest {
			return fmt.Errorf("add the recovery key to repository %s: %w", repository, err)
		} else if err != nil { // An earlier generation is damaged, and may not open at all.
			s.manager.peer.Log.Warn("cannot replace the recovery key of a damaged backup repository", "repository", repository, "err", err)
		}
	}
	return nil
}
