package access

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	keyPollInterval     = 2 * time.Second
	resealTimeout       = 30 * time.Second
	resealRetryInterval = 5 * time.Minute
)

// followKeys reseals the passwords whenever the cluster's keys or the destination change. That includes the passwords
// of earlier destinations, which may be configured again.
func (m *Manager) followKeys(ctx context.Context) {
	var seen records.Version
	var seenAt *connection
	var retry <-chan time.Time
	retryDelay := keyPollInterval // It starts short, because the hosts that have the backups return soon after a restore.
	poll := time.Tick(keyPollInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-retry:
			seen = records.Version{}
		case <-poll:
		}
		if c := m.current(); c != seenAt {
			seen, seenAt = records.Version{}, c
		}
		version, err := m.peer.Records.Get(seal.Key, nil)
		if err != nil || version == seen || version.Revision == 0 || !m.cluster.IsLeader() {
			continue
		}
		if err := m.resealRecords(ctx); err != nil {
			m.peer.Log.Debug("cannot reseal the backup passwords; retrying", "err", err)
			continue
		}
		seen, retry = version, nil
		if err := m.resealDestination(ctx); err != nil { // The disk may be detached. The next backup reports the error.
			m.peer.Log.Debug("cannot reseal the backup destination; retrying", "err", err)
			retry, retryDelay = time.After(retryDelay), min(retryDelay*3/2, resealRetryInterval)
		} else {
			retryDelay = keyPollInterval
		}
	}
}

func (m *Manager) resealRecords(ctx context.Context) error {
	m.markerMu.Lock()
	defer m.markerMu.Unlock()
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return err
	}
	for id := range keys.stored {
		password, err := keys.password(sitebackup.Marker{ID: id})
		if err != nil {
			continue // The password is recovered from the marker when that destination is next used.
		}
		if _, err := keys.save(ctx, id, password); err != nil {
			return err
		}
	}
	return nil
}

func (m *Manager) resealDestination(ctx context.Context) error {
	if m.current().unavailable != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, resealTimeout)
	defer cancel()
	s, err := m.Open(ctx, sitebackup.ReadWrite)
	if errors.Is(err, sitebackup.ErrNoOnSiteBackups) {
		return nil
	}
	if err != nil {
		return err
	}
	return m.setKeyOutdated(ctx, s.Destination, s.RecoveryKeyOutdated)
}

// prepareWriting checks that this peer may change the destination. It brings the marker's owner and peers up to date, and
// seals it for the current keys.
func (m *Manager) prepareWriting(ctx context.Context, c *connection) error {
	m.markerMu.Lock()
	defer m.markerMu.Unlock()
	if err := confirmLeader(ctx, m.cluster); err != nil {
		return err
	}
	marker, err := catalog.ReadMarker(ctx, c.store)
	if err != nil {
		return err
	}
	if marker, err = m.claim(ctx, c, marker); err != nil {
		return err
	}
	ownerErr := checkOwner(marker, m.cluster)
	storeErr := m.setOwner(ctx, c.name, marker.Cluster) // The status must also show an owner that was refused.
	if err := cmp.Or(ownerErr, storeErr); err != nil {
		return err
	}
	if marker.RecoveryKey == "" && c.copies == nil {
		return errors.New("the initialization of the backup destination did not finish: run `controld backup init` again")
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return err
	}
	password, err := c.password(keys, marker)
	if err != nil {
		return err
	}
	sealed, err := keys.save(ctx, marker.ID, password)
	peers := lineageOf(m.cluster).peers
	if err != nil || bytes.Equal(sealed, marker.SealedPassword) && slices.Equal(peers, marker.Peers) {
		return err
	}
	marker.SealedPassword, marker.Peers = sealed, peers
	if err := catalog.WriteMarker(ctx, c.store, marker); !errors.Is(err, sitebackup.ErrFull) {
		return err
	}
	return nil // A full destination must open, so that sets can be deleted.
}

// claim makes this cluster the owner if it has the right and the password, and returns the marker. The caller holds markerMu.
func (m *Manager) claim(ctx context.Context, c *connection, marker sitebackup.Marker) (sitebackup.Marker, error) {
	claimed := lineageOf(m.cluster).claim(marker)
	if claimed.Cluster == marker.Cluster {
		return marker, nil
	}
	keys, err := loadKeyring(m.peer)
	if err != nil {
		return marker, err
	}
	if _, err := c.password(keys, marker); err != nil {
		return marker, nil // The caller refuses the other owner, and advises the command that also stores the password.
	}
	if err := WithReserve(ctx, c.store, func() error { return catalog.WriteMarker(ctx, c.store, claimed) }); err != nil {
		return marker, fmt.Errorf("take the backup destination over from cluster %.16s: %w", marker.Cluster, err)
	}
	m.peer.Log.Info("took the backup destination over", "destination", c.name, "from", marker.Cluster)
	return claimed, nil
}

func (m *Manager) setKeyOutdated(ctx context.Context, destination string, outdated bool) error {
	return m.updateState(ctx, destination, func(s *sitebackup.State) { s.RecoveryKeyOutdated = outdated })
}

// setOwner lets the status report a missing take-over even while the destination is detached. The caller holds markerMu.
func (m *Manager) setOwner(ctx context.Context, destination, cluster string) error {
	return m.updateState(ctx, destination, func(s *sitebackup.State) { s.Owner = fmt.Sprintf("%.16s", cluster) })
}

// updateState stores a finding about a destination, unless another one has replaced it.
func (m *Manager) updateState(ctx context.Context, destination string, change func(*sitebackup.State)) error {
	return records.Update(ctx, m.peer.Records, sitebackup.StateKey, func(state *sitebackup.State) (bool, error) {
		before := *state
		state.SwitchTo(destination)
		change(state)
		return m.current().name == destination && !reflect.DeepEqual(before, *state), nil
	})
}
