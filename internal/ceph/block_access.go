package ceph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// Grant implements Volumes. When it returns, the clients of all other attachments can no longer write to the volume. Of two
// simultaneous calls, at least one revokes the other, because each creates its user first.
func (p BlockPool) Grant(ctx context.Context, a Attachment) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	if _, err := p.Size(ctx, a.Volume); err != nil {
		return Access{}, err
	}
	user, err := p.Client.createUser(ctx, a, "profile rbd", "osd", fmt.Sprintf("profile rbd pool=%q namespace=%q", p.Name, a.Volume))
	if err != nil {
		return Access{}, err
	}
	granted, err := p.Client.granted(ctx, a.Volume)
	for _, other := range slices.DeleteFunc(granted, a.is) {
		err = errors.Join(err, p.Client.deleteUser(ctx, other))
	}
	if err != nil {
		return Access{}, err
	}
	// This includes the attachments whose revocation was interrupted after their user was deleted.
	if err := p.shutOut(ctx, a.Volume, func(other Attachment) bool { return other != a }); err != nil {
		return Access{}, err
	}
	return Access{Client: user, Path: p.path(a.Volume, dataImage)}, nil
}

// Revoke implements Volumes.
func (p BlockPool) Revoke(ctx context.Context, a Attachment) error {
	if err := p.Client.deleteUser(ctx, a); err != nil {
		return err
	}
	return p.shutOut(ctx, a.Volume, a.is)
}

// shutOut puts the clients of the matching attachments on the blocklist, and removes their exclusive lock. If the next client broke
// that lock, it would replace the entry on the blocklist with one that expires after an hour.
func (p BlockPool) shutOut(ctx context.Context, volume string, match func(Attachment) bool) error {
	blocked, err := p.Client.block(ctx, volume, match)
	if len(blocked) == 0 {
		return err
	}
	path := p.path(volume, dataImage)
	locks, err := query[[]struct{ ID, Locker, Address string }](ctx, p.Client, "rbd", "lock", "ls", path)
	for _, lock := range locks {
		if slices.Contains(blocked, lock.Address) {
			err = p.Client.rbd(ctx, "--rbd-blocklist-on-break-lock=false", "lock", "rm", path, lock.ID, lock.Locker)
		}
	}
	if err := except(syscall.ENOENT, err); err != nil {
		return fmt.Errorf("remove the old lock of the volume %s: %w", volume, err)
	}
	_, err = p.Client.block(ctx, volume, match) // A snapshot or an expansion may have broken the lock first.
	return err
}
