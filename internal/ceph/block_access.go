package ceph

import (
	"context"
	"fmt"
	"slices"
	"syscall"
)

// blockMonitorCaps are those of Ceph's profile rbd, except that the user can block neither a daemon nor a whole host. A
// client must block the holder of its image's lock before it can break that lock.
const blockMonitorCaps = `profile simple-rados-client, allow command "osd blocklist" with blocklistop=add addr regex "^[^/]+:0/[1-9][0-9]*$"`

// Grant implements Volumes.
func (p BlockPool) Grant(ctx context.Context, a Attachment) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	if _, err := p.Size(ctx, a.Volume); err != nil {
		return Access{}, err
	}
	user, err := p.Client.createUser(ctx, a, blockMonitorCaps, "osd", fmt.Sprintf("profile rbd pool=%q namespace=%q", p.Name, a.Volume))
	return Access{Client: user, Path: p.path(a.Volume, dataImage)}, err
}

// Revoke implements Volumes. It also removes the clients' exclusive lock. The next client would otherwise wait for the old
// one's watch to expire.
func (p BlockPool) Revoke(ctx context.Context, volume string, match func(Attachment) bool) error {
	revoked, err := p.Client.withdrawRights(ctx, volume, match)
	if err != nil {
		return err
	}
	blocked, err := p.Client.block(ctx, volume, revoked)
	if err != nil || len(blocked) == 0 {
		return err
	}
	path := p.path(volume, dataImage)
	locks, err := query[[]imageLock](ctx, p.Client, "rbd", "lock", "ls", path)
	for _, lock := range locks {
		if slices.Contains(blocked, lock.Address) {
			err = p.Client.rbd(ctx, "--rbd-blocklist-on-break-lock=false", "lock", "rm", path, lock.ID, lock.Locker)
		}
	}
	if err := except(syscall.ENOENT, err); err != nil {
		return fmt.Errorf("remove the old lock of the volume %s: %w", volume, err)
	}
	return nil
}
