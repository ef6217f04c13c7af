package access

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
)

var errNotLeader = errors.New("the operation was interrupted, because this peer is no longer the leader: run the command again")

// leaderStore refuses changes unless this peer leads.
type leaderStore struct {
	sitebackup.ObjectStore
	cluster cluster
}

func (s leaderStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if !s.cluster.IsLeader() {
		return errNotLeader
	}
	return s.ObjectStore.Put(ctx, name, r, size)
}

func (s leaderStore) Delete(ctx context.Context, name string) error {
	if name == sitebackup.ReserveObject && s.cluster.IsLeader() { // A cluster that takes over needs the space before it is the owner.
		return s.ObjectStore.Delete(ctx, name)
	}
	if err := s.confirmDeletion(ctx); err != nil {
		return err
	}
	return s.ObjectStore.Delete(ctx, name)
}

func (s leaderStore) RemovePartial(ctx context.Context) error {
	if err := s.confirmDeletion(ctx); err != nil {
		return err
	}
	return s.ObjectStore.RemovePartial(ctx)
}

// copyStore is leaderStore for a second copy. Its marker is only a copy too, and says nothing about the owner.
type copyStore leaderStore

func (s copyStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return leaderStore(s).Put(ctx, name, r, size)
}

func (s copyStore) Delete(ctx context.Context, name string) error {
	if err := confirmLeader(ctx, s.cluster); err != nil {
		return err
	}
	return s.ObjectStore.Delete(ctx, name)
}

// confirmDeletion stops a long prune once another leader or cluster may have begun a backup that needs the data.
func (s leaderStore) confirmDeletion(ctx context.Context) error {
	marker, err := catalog.ReadMarker(ctx, s)
	if err != nil {
		return err
	}
	if err := checkOwner(marker, s.cluster); err != nil {
		return err
	}
	return confirmLeader(ctx, s.cluster)
}

// confirmLeader asks a quorum, because a peer that was frozen does not know yet that it has lost the leadership.
func confirmLeader(ctx context.Context, c cluster) error {
	if err := c.ReadIndex(ctx); err != nil {
		return fmt.Errorf("confirm the leadership: %w", err)
	}
	if !c.IsLeader() {
		return errNotLeader
	}
	return nil
}

func checkOwner(marker sitebackup.Marker, c cluster) error {
	if marker.Cluster == clusterID(c) {
		return nil
	}
	return fmt.Errorf("the backup destination belongs to cluster %.16s, and this cluster is %s (a restore on new hosts does not take it over): "+
		"if this cluster replaces the other, run `controld backup init --recovery-key FILE --take-over`", marker.Cluster, clusterID(c))
}
