package coordinator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/release"
)

func (c *coordinator) pin(ctx context.Context, request sitebackup.SetRequest) (sitebackup.PinResult, error) {
	for _, member := range c.members() {
		if member.Version != c.version && release.IsFloor(member.Version) {
			return sitebackup.PinResult{}, fmt.Errorf("peer %s runs %s, which ignores pins when it leads: "+
				"finish the upgrade with `controld upgrade`, and raise backupKeep on every peer to keep the set until then", member.Name, release.Floor)
		}
	}
	return c.setPinned(ctx, request.Set, true)
}

func (c *coordinator) unpin(ctx context.Context, request sitebackup.SetRequest) (sitebackup.PinResult, error) {
	return c.setPinned(ctx, request.Set, false)
}

// setPinned is no task, because a set must be pinnable while the backup runs that would expire it. It only waits for a
// deletion that has already read the pins.
func (c *coordinator) setPinned(ctx context.Context, id string, pinned bool) (sitebackup.PinResult, error) {
	waiting, stop := context.WithTimeout(ctx, requestTimeout/2)
	defer stop()
	if !delay.Until(waiting, 200*time.Millisecond, c.pruning.TryRLock) {
		return sitebackup.PinResult{}, errors.New("old sets are being removed: try again when that has finished (see `controld backup status`)")
	}
	defer c.pruning.RUnlock()
	s, err := c.open(ctx, sitebackup.ReadWrite)
	if err != nil {
		return sitebackup.PinResult{}, err
	}
	set, err := s.Find(ctx, id)
	if err != nil {
		return sitebackup.PinResult{}, err
	}
	c.pinning.Lock()
	defer c.pinning.Unlock()
	err = access.WithReserve(ctx, s.Store, func() error { return s.SetPinned(ctx, set.ID, pinned) })
	if err != nil {
		return sitebackup.PinResult{}, err
	}
	if s.copies != nil {
		if err := s.copies.SyncPins(ctx); err != nil {
			return sitebackup.PinResult{}, fmt.Errorf("only one copy of the backups has the change: repeat the command: %w", err)
		}
	}
	c.summary.refresh(ctx) // The rollback check reads the pins from there.
	return sitebackup.PinResult{Set: set.ID, Pinned: pinned}, nil
}

// removePartial must not delete the upload of a pin.
func (c *coordinator) removePartial(ctx context.Context, s session) error {
	c.pinning.Lock()
	defer c.pinning.Unlock()
	return s.Store.RemovePartial(ctx)
}
