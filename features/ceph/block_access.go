package ceph

import (
	"context"
	"fmt"
	"slices"
	"syscall"
)

// blockMonitorCaps are those of Ceph's profile rbd, except that the user can block only a single client. A client must block
// the holder of its image's lock before it can break that lock.
const blockMonitorCaps = `profile simple-rados-client, allow command "osd blocklist" with blocklistop=add addr regex "^(` +
	clientIPPattern + `):0/(` + clientNoncePattern + `)$"`

// clientIPPattern allows no other character after the IP address. Ceph would ignore the rest, and block the whole host.
const clientIPPattern = `[0-9.]+|[[][0-9a-f:]+[]]`

// clientNoncePattern matches 1000 to 4294966999, which includes all but 3 in 10 million random nonces. Ceph takes the nonce 0
// for a whole host, and one up to 128 for the prefix length of a range. It cuts a larger number down to 32 bits.
const clientNoncePattern = `[1-9][0-9]{3,8}|[1-3][0-9]{9}|4[01][0-9]{8}|42[0-8][0-9]{7}|429[0-3][0-9]{6}|4294[0-8][0-9]{5}|` +
	`42949[0-5][0-9]{4}|429496[0-6][0-9]{3}`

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
	blocked, err := p.Client.revoke(ctx, volume, match)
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
